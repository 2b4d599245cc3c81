//! Stores points as part of the caller's transaction.

use std::mem::DropGuard;

use aspen_core::InvalidRequest;
use aspen_core::runtime::{self, boxed};
use aspen_txn::{Transaction, TransactionError};

use super::{DROPPED_ATTEMPTS_MAX, IngestFailure, Ingested, dropped_repeatedly, write};
use crate::time_series::batch::SeriesPoints;
use crate::time_series::registry::id_of;
use crate::time_series::series::SeriesId;
use crate::time_series::{PointBatch, Series, TimeSeries, TimeSeriesError};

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
        let unfinished = DropGuard::new(tx, Transaction::end);
        // Other calls wait for this one, so it must go on even if its caller is not polled.
        let (collection, own) = (self.clone(), tx.clone());
        let task = runtime::spawn(async move { collection.write_all_in(&own, batch).await });
        let ingested = task.await.map_err(|_| TransactionError::Finished)??;
        DropGuard::dismiss(unfinished);
        Ok(ingested)
    }

    async fn write_all_in(
        &self,
        tx: &Transaction,
        batch: PointBatch,
    ) -> Result<Ingested, TimeSeriesError> {
        let (series, points): (Vec<Series>, Vec<SeriesPoints>) = batch.series.into_iter().unzip();
        // Outside the transaction, so that it need not involve the registry's shard.
        let ids = self.registry.look_up(&series).await?;
        let (tx, mut ingested) = (&tx.exclusive().await, Ingested::default());
        // Blocks must not be committed without their roll-ups.
        let unfinished = DropGuard::new(tx, Transaction::end);
        for ((series, id), points) in series.iter().zip(ids).zip(points) {
            ingested.points += self.write_in(tx, series, id, points.sorted()).await?;
        }
        DropGuard::dismiss(unfinished);
        Ok(ingested)
    }

    #[boxed]
    async fn write_in(
        &self,
        tx: &Transaction,
        series: &Series,
        mut known: Option<SeriesId>,
        points: SeriesPoints,
    ) -> Result<u64, TimeSeriesError> {
        let refuse = |reason: &str| {
            Err(InvalidRequest::new(format!("points of series {series} {reason}")).into())
        };
        for _ in 0..DROPPED_ATTEMPTS_MAX {
            let id = match known.take() {
                Some(id) => id,
                None => self.id_in(tx, series).await?,
            };
            match write::write(tx, &self.registry.series_keys(id), &self.options, &points).await {
                Ok(floor) if floor.outcome_of(&points).too_old == 0 => {
                    return Ok(points.len() as u64);
                }
                Ok(_) => return refuse("are older than the collection's retention"),
                Err(IngestFailure::TooMany) => {
                    return refuse("span too much time for one transaction");
                }
                Err(IngestFailure::Other(error)) => return Err(error),
                Err(IngestFailure::Dropped) => {}
            }
        }
        Err(dropped_repeatedly(series))
    }

    async fn id_in(&self, tx: &Transaction, series: &Series) -> Result<SeriesId, TimeSeriesError> {
        let name = self.registry.name_key(series)?;
        if let Some(found) = tx.get(&name).await? {
            return id_of(&found);
        }
        self.registry.check_open(tx).await?;
        self.registry.add(tx, series, name).await
    }
}
