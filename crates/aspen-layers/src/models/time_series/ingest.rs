//! The ingestion of batches of points.
//!
//! A few points of a series go into its group's journal, which takes one commit and no read. Many
//! are folded into its blocks at once.

mod known;
mod records;
mod registration;

use std::collections::BTreeMap;
use std::mem::DropGuard;

use aspen_core::InvalidRequest;
use aspen_core::runtime::{self, boxed};
use aspen_txn::{Database, RunOptions, Transaction, TransactionError};
use futures_util::stream::{self, StreamExt, TryStreamExt};

use super::batch::SeriesPoints;
use super::fold::is_too_large;
use super::journal::PendingPoint;
use super::series::SeriesGroupId;
use super::{PointBatch, Series, TimeSeries, TimeSeriesError};

pub(super) use known::{KnownCollections, KnownSeries};
pub(super) use records::WrittenRecord;

/// A series with this many points in a batch is written to its blocks.
const FOLDED_POINTS_MIN: usize = 128;

/// How many series one transaction writes or registers at most.
const SERIES_AT_ONCE: usize = 1_024;

/// How many groups are folded at once. More hides longer round trips.
const GROUPS_IN_FLIGHT: usize = 8;

/// How often a write is tried when its series is dropped meanwhile.
const DROPPED_ATTEMPTS_MAX: usize = 3;

type SeriesWrite = (Series, SeriesPoints);

/// The outcome of a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Ingested {
    /// The number of points now stored. Points of a series with the same timestamp count once.
    pub points: u64,
    /// The number of points skipped because their series' points of that time have been deleted.
    pub too_old: u64,
    /// How many transactions stored points.
    pub transactions: u64,
}

impl Ingested {
    pub(crate) fn add(&mut self, other: Self) {
        self.points += other.points;
        self.too_old += other.too_old;
        self.transactions += other.transactions;
    }
}

impl TimeSeries {
    /// Stores a batch of points. A point replaces any existing point of its series with the same
    /// timestamp. Now and then, a call also folds recent points and deletes expired ones.
    ///
    /// A batch is not atomic: after an error, part of it may be stored. In that case ingest the
    /// same batch again; points that are already stored stay unchanged, except that those of
    /// [`PointBatch::append`] are stored again.
    ///
    /// # Errors
    /// [`TimeSeriesError::Missing`] if the collection was removed; otherwise transaction errors.
    #[boxed]
    pub async fn ingest(&self, batch: PointBatch) -> Result<Ingested, TimeSeriesError> {
        self.migrate_once().await?;
        let is_large = |(_, points): &SeriesWrite| points.len() >= FOLDED_POINTS_MIN;
        let (large, small): (Vec<_>, Vec<_>) = batch.into_sorted().partition(is_large);
        // An attempt of unknown outcome has read nothing, so it could still follow a later write.
        let database = self.writer(false)?;
        let (mut ingested, mut records) = (Ingested::default(), Vec::new());
        let write = |tx: Transaction, part| async move { self.write_records(&tx, part).await };
        for (more, written) in in_parts(&database.guessing(), &small, write).await? {
            ingested.add(more);
            records.extend(written);
        }
        ingested.add(self.write_blocks(large).await?);
        self.keep_up(&records).await;
        Ok(ingested)
    }

    /// Stores a batch of points if and when the transaction commits. Transactions that write the
    /// same series do not conflict.
    ///
    /// # Errors
    /// As [`TimeSeries::ingest`], or if the points do not fit in one transaction or their time has
    /// expired. After an error, or if this future is dropped, the transaction cannot commit.
    pub async fn ingest_in(
        &self,
        tx: &Transaction,
        batch: PointBatch,
    ) -> Result<Ingested, TimeSeriesError> {
        let unfinished = DropGuard::new(tx, Transaction::end);
        // Other calls wait for this one, so it must go on even if its caller is not polled.
        let (collection, own) = (self.clone(), tx.clone());
        let task = runtime::spawn(async move { collection.write_all_in(&own, batch).await });
        let ingested = task.await.map_err(|_| TransactionError::Finished)??;
        DropGuard::dismiss(unfinished);
        Ok(Ingested { transactions: 0, ..ingested })
    }

    #[boxed]
    async fn write_all_in(
        &self,
        tx: &Transaction,
        batch: PointBatch,
    ) -> Result<Ingested, TimeSeriesError> {
        self.migrate_once().await?;
        let writes: Vec<SeriesWrite> = batch.into_sorted().collect();
        let (ingested, records) = {
            let tx = &tx.exclusive().await;
            // A series must not be registered in part.
            let unfinished = DropGuard::new(tx, Transaction::end);
            let written = self.write_records(tx, &writes).await?;
            refuse_too_old(written.0.too_old)?;
            DropGuard::dismiss(unfinished);
            written
        };
        self.keep_up_briefly(&records).await;
        Ok(ingested)
    }

    /// Checks that [`TimeSeries::ingest`] would store all points of a batch. It reads nothing
    /// unless one is older than the retention.
    ///
    /// # Errors
    /// If a series' points of such a time have been deleted, or a read fails.
    #[boxed]
    pub async fn check_retained(&self, batch: &PointBatch) -> Result<(), TimeSeriesError> {
        let header = self.migrate_once().await?;
        let floors = header.floors(self.layer.now_ns(), 1).highest_of(&header.swept);
        let is_old = |(_, points): &(&Series, &SeriesPoints)| points.before(floors.points()) > 0;
        let old: Vec<_> = batch.series.iter().filter(is_old).collect();
        for old in old.chunks(SERIES_AT_ONCE) {
            let body = async |tx: Transaction| {
                let ids = self.registry.ids_in(&tx, old.iter().map(|(series, _)| *series)).await?;
                self.registry.heads_in(&tx, ids.into_iter().flatten().collect()).await
            };
            let heads = self.registry.database.run(body).await?.into_values();
            let lost = heads.filter_map(|(series, head)| {
                Some(batch.series.get(&series)?.before(head.floors.points()))
            });
            refuse_too_old(lost.sum())?;
        }
        Ok(())
    }

    /// Registers series, and folds their points into their blocks.
    #[boxed]
    async fn write_blocks(
        &self,
        mut writes: Vec<SeriesWrite>,
    ) -> Result<Ingested, TimeSeriesError> {
        let (mut ingested, database) = (Ingested::default(), &self.registry.database);
        for _ in 0..DROPPED_ATTEMPTS_MAX {
            let register = |tx: Transaction, part| async move { self.register(&tx, part).await };
            let ids = in_parts(database, &writes, register).await?.concat();
            let mut groups = BTreeMap::<SeriesGroupId, Vec<PendingPoint>>::new();
            for ((id, _), (_, points)) in ids.iter().zip(&writes) {
                groups.entry(id.group()).or_default().extend(points.pending(*id));
            }
            let mut folds = stream::iter(groups)
                .map(async |(group, points)| self.fold(group, &points).await)
                .buffer_unordered(GROUPS_IN_FLIGHT);
            let mut dropped = BTreeMap::<_, SeriesPoints>::new();
            while let Some((more, unregistered)) = folds.try_next().await? {
                ingested.add(more);
                unregistered.iter().for_each(|it| dropped.entry(it.series).or_default().add(it));
            }
            let rest = ids.iter().zip(writes);
            writes = rest.filter_map(|((id, _), it)| Some((it.0, dropped.remove(id)?))).collect();
            if writes.is_empty() {
                return Ok(ingested);
            }
        }
        Err(InvalidRequest::new("a series was dropped repeatedly while being written").into())
    }

    /// Returns the database for a write, which is repeated after an unknown outcome if
    /// `idempotent`.
    pub(crate) fn writer(&self, idempotent: bool) -> Result<Database, TimeSeriesError> {
        let database = &self.registry.database;
        let options = RunOptions { idempotent, ..database.options().clone() };
        Ok(database.with_options(options)?)
    }
}

/// Runs a transaction for each part of the writes. The parts shrink until they fit.
async fn in_parts<'a, T, F: Future<Output = Result<T, TimeSeriesError>>>(
    database: &Database,
    mut writes: &'a [SeriesWrite],
    body: impl Fn(Transaction, &'a [SeriesWrite]) -> F,
) -> Result<Vec<T>, TimeSeriesError> {
    let (mut results, mut at_once) = (Vec::new(), SERIES_AT_ONCE);
    while !writes.is_empty() {
        let (part, rest) = writes.split_at(at_once.min(writes.len()));
        match database.run(|tx| body(tx, part)).await {
            Err(error) if is_too_large(&error) && part.len() > 1 => at_once = part.len() / 2,
            result => {
                results.push(result?);
                writes = rest;
            }
        }
    }
    Ok(results)
}

fn refuse_too_old(count: u64) -> Result<(), InvalidRequest> {
    (count == 0).ok_or_else(|| {
        InvalidRequest::new(format!(
            "nothing was stored, because {count} points are from a time that the collection's \
             retention has already deleted; leave them out"
        ))
    })
}
