//! The ingestion of batches of points.

mod merge;
mod rollups;
mod windows;
mod write;

use aspen_core::InvalidRequest;
use aspen_txn::TransactionError;
use futures_util::stream::{self, StreamExt, TryStreamExt};

use self::write::WriteCounts;
use super::batch::in_order;
use super::series::SeriesId;
use super::{Point, PointBatch, Series, TimeSeries, TimeSeriesError};
use crate::boxed::boxed;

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
    /// that case ingest the same batch again; points that are already stored stay unchanged.
    ///
    /// # Errors
    /// [`TimeSeriesError::Missing`] if the collection was removed; otherwise transaction errors.
    pub async fn ingest(&self, batch: PointBatch) -> Result<Ingested, TimeSeriesError> {
        let (series, points): (Vec<Series>, Vec<Vec<Point>>) = batch.series.into_iter().unzip();
        let ids = self.ids_of(&series).await?;
        let all = series.into_iter().zip(ids).zip(points);
        let written = stream::iter(all)
            .map(|((series, id), points)| self.ingest_series(series, id, in_order(points)))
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
        series: Series,
        mut id: SeriesId,
        points: Vec<Point>,
    ) -> Result<Ingested, TimeSeriesError> {
        for _ in 0..DROPPED_ATTEMPTS_MAX {
            match self.ingest_into(id, &points).await {
                Ok(ingested) => return Ok(ingested),
                Err(IngestFailure::Dropped) => self.evict_id(&series, id),
                Err(IngestFailure::Other(error)) => return Err(error),
                Err(IngestFailure::TooMany) => break,
            }
            let found = self.ids_of(std::slice::from_ref(&series)).await?;
            id = found.first().copied().unwrap_or(id);
        }
        let detail = format!("series {series} was dropped repeatedly while being written");
        Err(InvalidRequest::new(detail).into())
    }

    /// Writes points in order, in as many transactions as they need.
    async fn ingest_into(&self, id: SeriesId, points: &[Point]) -> Result<Ingested, IngestFailure> {
        let mut ingested = Ingested::default();
        let (mut rest, mut at_once) = (points, POINTS_AT_ONCE);
        while !rest.is_empty() {
            let (batch, later) = rest.split_at(rest.len().min(at_once));
            match self.write(id, batch).await {
                Ok(WriteCounts { points, too_old }) => {
                    ingested.add(Ingested { points, too_old, transactions: 1 });
                    rest = later;
                    // Later points may need fewer keys, so larger batches are tried again.
                    at_once = (2 * at_once).min(POINTS_AT_ONCE);
                }
                Err(IngestFailure::TooMany) if batch.len() > 1 => at_once = batch.len() / 2,
                Err(failure) => return Err(failure),
            }
        }
        Ok(ingested)
    }

    async fn write(&self, id: SeriesId, points: &[Point]) -> Result<WriteCounts, IngestFailure> {
        let keys = self.registry.series_keys(id);
        let written = self
            .registry
            .database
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
