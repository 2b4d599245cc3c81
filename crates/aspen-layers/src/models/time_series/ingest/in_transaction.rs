//! Stores points as part of the caller's transaction.

use std::mem::DropGuard;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use aspen_core::InvalidRequest;
use aspen_core::runtime::boxed;
use aspen_txn::Transaction;

use super::{DROPPED_ATTEMPTS_MAX, IngestFailure, Ingested, dropped_repeatedly, write};
use crate::time_series::batch::SeriesPoints;
use crate::time_series::registry::id_of;
use crate::time_series::series::SeriesId;
use crate::time_series::{PointBatch, Series, TimeSeries, TimeSeriesError};

#[derive(Default)]
struct TransactionIngest {
    /// Whether the transaction may read ids that are not committed, and so must not be cached.
    has_registered: AtomicBool,
}

impl TimeSeries {
    /// Stores a batch of points if and when the transaction commits. Transactions that write the
    /// same series conflict, and commit one at a time.
    ///
    /// # Errors
    /// As [`TimeSeries::ingest`], or if the points do not fit in one transaction or are older than
    /// the retention. After an error, or if this future is dropped, the transaction cannot commit.
    pub async fn ingest_in(
        &self,
        tx: &Transaction,
        batch: PointBatch,
    ) -> Result<Ingested, TimeSeriesError> {
        let state = tx.attachment::<TransactionIngest>();
        // Blocks must not be committed without their roll-ups.
        let unfinished = DropGuard::new(tx, Transaction::end);
        let (tx, mut ingested) = (&tx.exclusive().await, Ingested::default());
        for (series, points) in batch.series {
            ingested.points += self.write_in(tx, &state, &series, points.sorted()).await?;
        }
        DropGuard::dismiss(unfinished);
        Ok(ingested)
    }

    #[boxed]
    async fn write_in(
        &self,
        tx: &Transaction,
        state: &TransactionIngest,
        series: &Series,
        points: SeriesPoints,
    ) -> Result<u64, TimeSeriesError> {
        let refuse = |reason: &str| {
            Err(InvalidRequest::new(format!("points of series {series} {reason}")).into())
        };
        for _ in 0..DROPPED_ATTEMPTS_MAX {
            let id = self.id_in(tx, state, series).await?;
            match write::write(tx, &self.registry.series_keys(id), &self.options, &points).await {
                Ok(floor) if floor.outcome_of(&points).too_old == 0 => {
                    return Ok(points.len() as u64);
                }
                Ok(_) => return refuse("are older than the collection's retention"),
                Err(IngestFailure::TooMany) => {
                    return refuse("span too much time for one transaction");
                }
                Err(IngestFailure::Other(error)) => return Err(error),
                Err(IngestFailure::Dropped) => self.evict_id(series, id),
            }
        }
        Err(dropped_repeatedly(series))
    }

    async fn id_in(
        &self,
        tx: &Transaction,
        state: &TransactionIngest,
        series: &Series,
    ) -> Result<SeriesId, TimeSeriesError> {
        if let Some(id) = self.cached_id(series) {
            return Ok(id);
        }
        let name = self.registry.name_key(series)?;
        let Some(found) = tx.get(&name).await? else {
            state.has_registered.store(true, Relaxed);
            self.registry.check_open(tx).await?;
            return self.registry.add(tx, series, name).await;
        };
        let id = id_of(&found)?;
        if !state.has_registered.load(Relaxed) {
            self.cache_ids(vec![series.clone()], &[id]);
        }
        Ok(id)
    }
}
