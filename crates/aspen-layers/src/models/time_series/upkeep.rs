//! The upkeep that writes do in passing: folding, and steps of retention.

use std::mem::DropGuard;
use std::time::Duration;

use aspen_core::runtime::{self, boxed};

use super::header::{CollectionHeader, decode_record};
use super::ingest::WrittenRecord;
use super::series::SeriesGroupId;
use super::{TimeSeries, TimeSeriesError};

/// A journal is folded after this many records or points, on average. Chance decides, so that a
/// writer needs to read nothing, and processes that live for one write do their share.
const JOURNAL_RECORDS: u64 = 256;
const JOURNAL_POINTS: u64 = 4_096;

/// A write sweeps one group, and another for this many of its records.
const RECORDS_PER_SWEEP: usize = 8;

/// How long a caller's transaction waits for upkeep, which may in turn be waiting for its locks.
const UPKEEP_IN_TRANSACTION: Duration = Duration::from_millis(250);

impl TimeSeries {
    /// Does the share of the upkeep that falls to a write. A failure is left to a later one.
    #[boxed]
    pub(crate) async fn keep_up(&self, written: &[WrittenRecord]) {
        if let Err(error) = self.try_keep_up(written).await {
            tracing::warn!(%error, collection = self.name(), "the upkeep of time series failed");
        }
    }

    /// Like [`TimeSeries::keep_up`], but long work continues in the background.
    pub(crate) async fn keep_up_briefly(&self, written: &[WrittenRecord]) {
        let (collection, written) = (self.clone(), written.to_vec());
        let work = runtime::spawn(async move { collection.keep_up(&written).await });
        let _ = runtime::timeout(UPKEEP_IN_TRANSACTION, work).await;
    }

    async fn try_keep_up(&self, written: &[WrittenRecord]) -> Result<(), TimeSeriesError> {
        for (group, points) in written {
            let share = (*points as u64).max(JOURNAL_POINTS / JOURNAL_RECORDS);
            if runtime::random_u64() % JOURNAL_POINTS < share {
                self.fold_unless_folding(*group).await?;
            }
        }
        let header: Option<CollectionHeader> = decode_record(self.known.lock().header.as_ref())?;
        if header.is_some_and(|it| it.is_sweep_due(self.layer.now_ns(), self.options.bucket_ns))
            && !std::mem::replace(&mut self.known.lock().is_sweeping, true)
        {
            let _done = DropGuard::new(&self.known, |known| known.lock().is_sweeping = false);
            self.sweep_some(1 + written.len() / RECORDS_PER_SWEEP).await?;
        }
        Ok(())
    }

    async fn fold_unless_folding(&self, group: SeriesGroupId) -> Result<(), TimeSeriesError> {
        if self.known.lock().folding.insert(group) {
            let _done =
                DropGuard::new(&self.known, |known| _ = known.lock().folding.remove(&group));
            self.fold(group, &[]).await?;
        }
        Ok(())
    }

    /// Folds every journal. Queries give the same answers before and after.
    ///
    /// # Errors
    /// If a transaction fails.
    #[doc(hidden)]
    pub async fn fold_all(&self) -> Result<(), TimeSeriesError> {
        let mut after = None;
        loop {
            let page = self.registry.groups_after(after.as_ref()).await?;
            for (_, group) in &page {
                self.fold(*group, &[]).await?;
            }
            let Some((last, _)) = page.into_iter().next_back() else { return Ok(()) };
            after = Some(last);
        }
    }
}
