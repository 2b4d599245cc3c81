//! Folding: moves the points of a group's journal into the blocks and roll-ups of their series.
//!
//! One transaction stores points and removes them from the journal, so each is in exactly one
//! place. It takes the oldest writes first, so that the last write still wins.

mod merge;
mod rollups;
mod windows;

use std::collections::BTreeSet;

use aspen_core::runtime::boxed;
use aspen_txn::{RangeQuery, Transaction, TransactionError};
use futures_util::TryStreamExt;
use futures_util::future::try_join_all;

use self::rollups::RollupUpdate;
use super::blocks::{StoredSeries, points_within};
use super::head::SeriesHead;
use super::journal::{JournalRecord, PendingPoint, PendingPoints};
use super::keys::{JournalStamp, SeriesKeys};
use super::series::{SeriesGroupId, SeriesId};
use super::{Ingested, Point, TimeSeries, TimeSeriesError};

pub(crate) use merge::write_blocks;

/// How many points one transaction folds at most.
const FOLDED_POINTS_MAX: usize = 32_768;

/// How many records one transaction removes at most.
const FOLDED_RECORDS_MAX: usize = 4_096;

/// The outcome of one transaction.
#[derive(Default)]
struct FoldStep {
    /// The newest record when folding began. Later ones are left for the next time.
    newest: Option<JournalStamp>,
    has_more_records: bool,
    /// How many of the caller's points it has dealt with.
    taken: usize,
    too_old: u64,
    unregistered: Vec<PendingPoint>,
}

/// Returns whether a transaction has exceeded a limit, so that a smaller one may succeed.
pub(crate) fn is_too_large(error: &TimeSeriesError) -> bool {
    matches!(error, TimeSeriesError::Transaction(TransactionError::Invalid(_)))
}

impl TimeSeries {
    /// Folds a group's journal, and then stores `more`. Also returns those of its points whose
    /// series has been dropped.
    #[boxed]
    pub(crate) async fn fold(
        &self,
        group: SeriesGroupId,
        mut more: &[PendingPoint],
    ) -> Result<(Ingested, Vec<PendingPoint>), TimeSeriesError> {
        let database = self.writer(more.iter().all(|pending| !pending.is_appended))?;
        let (mut done, mut unregistered) = (Ingested::default(), Vec::new());
        let (mut room, mut newest) = (FOLDED_POINTS_MAX, None);
        loop {
            let body = async |tx: Transaction| self.fold_step(&tx, group, more, room, newest).await;
            let step = match database.run(body).await {
                Err(error) if is_too_large(&error) && room > 1 => {
                    room /= 2;
                    continue;
                }
                step => step?,
            };
            let points = (step.taken - step.unregistered.len()) as u64 - step.too_old;
            done.add(Ingested { points, too_old: step.too_old, transactions: 1 });
            unregistered.extend(step.unregistered);
            (more, newest) = (&more[step.taken..], step.newest);
            if more.is_empty() && !step.has_more_records {
                return Ok((done, unregistered));
            }
        }
    }

    #[boxed]
    async fn fold_step(
        &self,
        tx: &Transaction,
        group: SeriesGroupId,
        more: &[PendingPoint],
        mut room: usize,
        newest: Option<JournalStamp>,
    ) -> Result<FoldStep, TimeSeriesError> {
        let journal = RangeQuery::new(self.registry.keys.journal(group, i64::MIN)?);
        let entries: Vec<_> = tx.snapshot().stream(journal).try_collect().await?;
        let records = entries.into_iter().map(|entry| JournalRecord::decode(group, entry));
        let mut records = records.collect::<Result<Vec<_>, _>>()?;
        records.sort_by_key(|record| record.stamp);
        let newest = newest.or(records.last().map(|record| record.stamp)).unwrap_or_default();
        records.retain(|record| record.stamp <= newest);

        let mut step = FoldStep { newest: Some(newest), ..FoldStep::default() };
        let (mut points, mut involved) = (Vec::new(), BTreeSet::new());
        for (number, record) in records.into_iter().enumerate() {
            if room == 0 || number == FOLDED_RECORDS_MAX {
                (step.has_more_records, room) = (true, 0);
                break;
            }
            let (taken, rest) = record.points.split_at(room.min(record.points.len()));
            involved.extend(record.points.iter().map(|pending| pending.series));
            points.extend_from_slice(taken);
            (room, step.has_more_records) = (room - taken.len(), !rest.is_empty());
            match rest {
                [] => tx.delete(record.key)?,
                rest => tx.set(record.key, JournalRecord::encode(rest, record.last_ns)?)?,
            }
        }
        let more = &more[..room.min(more.len())];
        involved.extend(more.iter().map(|pending| pending.series));
        let mut heads = self.registry.heads_in(tx, involved).await?;
        for pending in more {
            match heads.get(&pending.series) {
                None => step.unregistered.push(*pending),
                Some((_, head)) if pending.point.at_ns < head.floors.points() => step.too_old += 1,
                Some(_) => points.push(*pending),
            }
        }
        let mut pending = PendingPoints::new();
        points.into_iter().for_each(|it| pending.entry(it.series).or_default().push(it));
        let folds = heads.iter_mut().map(async |(id, (series, head))| {
            self.fold_series(tx, *id, head, pending.get(id).map_or(&[], Vec::as_slice)).await?;
            Ok::<_, TimeSeriesError>(
                tx.set(self.registry.keys.by_id(*id)?, head.to_value(series)?)?,
            )
        });
        try_join_all(folds).await?;
        Ok(FoldStep { taken: more.len(), ..step })
    }

    #[boxed]
    async fn fold_series(
        &self,
        tx: &Transaction,
        id: SeriesId,
        head: &mut SeriesHead,
        pending: &[PendingPoint],
    ) -> Result<(), TimeSeriesError> {
        let (keys, options) = (&self.registry.keys.series(id), &*self.options);
        let points = StoredSeries { source: tx, keys, options, head }.replay(pending).await?;
        debug_assert_eq!(points_within(&points, &(i64::MIN..head.floors.points())), []);
        let mut runs = vec![&points[..]];
        while let Some(run) = runs.pop() {
            if !run.is_empty() && !self.store_run(tx, keys, head, run).await? {
                let (earlier, later) = run.split_at(run.len() / 2);
                runs.extend([later, earlier]);
            }
        }
        Ok(())
    }

    /// Stores points in order. Returns false if too many stored points lie between them.
    async fn store_run(
        &self,
        tx: &Transaction,
        keys: &SeriesKeys,
        head: &mut SeriesHead,
        run: &[Point],
    ) -> Result<bool, TimeSeriesError> {
        let options = &*self.options;
        let stored = StoredSeries { source: tx, keys, options, head };
        let rollups = RollupUpdate::load(&stored, run).await?;
        let Some(around) = merge::merge(tx, &stored, rollups.times(), run).await? else {
            return Ok(false);
        };
        head.add(run);
        rollups.update(tx, &StoredSeries { source: tx, keys, options, head }, &around, run).await?;
        Ok(true)
    }
}
