//! The ingestion of batches of points.

mod grouping;
mod in_transaction;
mod merge;
mod rollups;
mod windows;
mod write;

use aspen_core::InvalidRequest;
use aspen_core::runtime::boxed;
use aspen_txn::{RunOptions, TransactionError};
use futures_util::stream::{self, StreamExt, TryStreamExt};

use self::write::WriteFloor;
use super::batch::SeriesPoints;
use super::series::SeriesId;
use super::{PointBatch, Series, TimeSeries, TimeSeriesError};

pub(super) use grouping::WriteGroups;

/// How many series are written at once. More hides longer round trips.
const INGEST_IN_FLIGHT: usize = 16;

/// How many points one transaction writes at most.
const POINTS_AT_ONCE: usize = 8_192;

/// How often a write is tried when its series is dropped meanwhile.
const DROPPED_ATTEMPTS_MAX: usize = 3;

/// The outcome of a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Ingested {
    /// The number of points now stored. Points of a series with the same timestamp count once.
    pub points: u64,
    /// The number of points skipped because their time range has already expired.
    pub too_old: u64,
    /// How many transactions were committed.
    pub transactions: u64,
}

impl Ingested {
    fn add(&mut self, other: Self) {
        self.points += other.points;
        self.too_old += other.too_old;
        self.transactions += other.transactions;
    }
}

/// Why a transaction did not write its points.
enum IngestFailure {
    /// They are too many for one transaction.
    TooMany,
    /// The series is dropped.
    Dropped,
    /// Anything else.
    Other(TimeSeriesError),
}

impl<E: Into<TimeSeriesError>> From<E> for IngestFailure {
    fn from(error: E) -> Self {
        Self::Other(error.into())
    }
}

impl TimeSeries {
    /// Stores a batch of points, writing several series concurrently. A point replaces any existing
    /// point of its series with the same timestamp.
    ///
    /// Each series is written in its own transactions, in time order, and each transaction also
    /// updates the roll-ups. A batch is not atomic: after an error, part of it may be stored. In
    /// that case ingest the same batch again; points that are already stored stay unchanged,
    /// except that those of [`PointBatch::append`] are stored again.
    ///
    /// Concurrent small writes to a series share transactions if their handles come from the same
    /// [`super::TimeSeriesLayer`] or its clones.
    ///
    /// # Errors
    /// [`TimeSeriesError::Missing`] if the collection was removed; otherwise transaction errors.
    pub async fn ingest(&self, batch: PointBatch) -> Result<Ingested, TimeSeriesError> {
        let (series, points): (Vec<Series>, Vec<SeriesPoints>) = batch.series.into_iter().unzip();
        // Many series are registered in bulk. A single one is left to its group of writes.
        let ids = if series.len() > 1 { self.registry.ids_of(&series).await? } else { Vec::new() };
        let mut ids = ids.into_iter();
        let written = stream::iter(series.into_iter().zip(points))
            .map(|(series, points)| self.ingest_grouped(series, ids.next(), points.sorted()))
            .buffer_unordered(INGEST_IN_FLIGHT);
        written
            .try_fold(Ingested::default(), async |mut sum, one| {
                sum.add(one);
                Ok(sum)
            })
            .await
    }

    #[boxed]
    async fn ingest_series(
        &self,
        series: &Series,
        mut known: Option<SeriesId>,
        points: &SeriesPoints,
    ) -> Result<Ingested, TimeSeriesError> {
        for _ in 0..DROPPED_ATTEMPTS_MAX {
            let id = match known.take() {
                Some(id) => id,
                None => self.id_of(series).await?,
            };
            match self.ingest_into(id, points).await {
                Ok(ingested) => return Ok(ingested),
                Err(IngestFailure::Dropped) => {}
                Err(IngestFailure::Other(error)) => return Err(error),
                Err(IngestFailure::TooMany) => break,
            }
        }
        Err(dropped_repeatedly(series))
    }

    /// Writes points in order, in as many transactions as they need.
    async fn ingest_into(
        &self,
        id: SeriesId,
        points: &SeriesPoints,
    ) -> Result<Ingested, IngestFailure> {
        let mut ingested = Ingested::default();
        let (mut done, mut at_once) = (0, POINTS_AT_ONCE);
        while done < points.len() {
            let batch = points.part(done, at_once);
            match self.write(id, &batch).await {
                Ok(floor) => {
                    ingested.add(floor.outcome_of(&batch));
                    done += batch.len();
                    // Later points may need fewer keys, so larger batches are tried again.
                    at_once = (2 * at_once).min(POINTS_AT_ONCE);
                }
                Err(IngestFailure::TooMany) if batch.len() > 1 => at_once = batch.len() / 2,
                Err(failure) => return Err(failure),
            }
        }
        Ok(ingested)
    }

    #[boxed]
    async fn write(
        &self,
        id: SeriesId,
        points: &SeriesPoints,
    ) -> Result<WriteFloor, IngestFailure> {
        let (keys, database) = (self.registry.series_keys(id), &self.registry.database);
        let options =
            RunOptions { idempotent: points.appended.is_empty(), ..database.options().clone() };
        let written = database
            .with_options(options)?
            .run(async |tx| write::write(&tx, &keys, &self.options, points).await)
            .await;
        match written {
            // A limit of transactions is exceeded: fewer points need less.
            Err(IngestFailure::Other(TimeSeriesError::Transaction(TransactionError::Invalid(
                _,
            )))) if points.len() > 1 => Err(IngestFailure::TooMany),
            written => written,
        }
    }
}

fn dropped_repeatedly(series: &Series) -> TimeSeriesError {
    InvalidRequest::new(format!("series {series} was dropped repeatedly while being written"))
        .into()
}
