//! Online index builds, which run while the collection is written.

use std::time::Duration;

use aspen_core::{Key, runtime};
use aspen_txn::{Transaction, TransactionError};
use futures_util::future;
use parking_lot::Mutex;

use super::build_step::{BuildEnd, BuildStep, StepOutcome, find_index};
use super::pace::Pace;
use super::progress::StoredProgress;
use super::statistics::decode_count;
use super::{Codec, Collection, IndexError, IndexState, Progress, Reader};
use crate::RemovalProgress;

/// An incremental build of one index. Each step is a transaction that also stores the progress. A
/// build can be dropped between steps or during one, and another can resume it at any later time.
/// Concurrent builds of the same index are safe, but barely faster.
pub struct IndexBuild<C: Codec> {
    collection: Collection<C>,
    name: String,
    pace: Pace,
    partition: usize,
    /// Failed attempts since the last successful one.
    failures: u32,
    /// The next step, prepared while the previous one was committed.
    ahead: Option<PreparedStep>,
    /// The last outdated entry that was removed.
    cleared: Option<Key>,
    /// The end of the current partition. Steps that are prepared concurrently share it.
    end: Mutex<Option<BuildEnd>>,
}

/// A step that is ready to be committed.
struct PreparedStep {
    tx: Transaction,
    step: StepOutcome,
}

impl<C: Codec> Collection<C> {
    /// Returns a build for an index. It resumes an interrupted build, or starts from the beginning
    /// if the index is disabled.
    pub fn index_build(&self, name: impl Into<String>) -> IndexBuild<C> {
        IndexBuild {
            collection: self.clone(),
            name: name.into(),
            pace: Pace::default(),
            partition: 0,
            failures: 0,
            ahead: None,
            cleared: None,
            end: Mutex::default(),
        }
    }

    /// Builds an index until it is readable, and collects its statistics. It needs no tuning: steps
    /// take more records while they are quick, fewer when they conflict with writes, and pause
    /// while other clients' requests are slow.
    ///
    /// # Errors
    /// As [`IndexBuild::step`].
    pub async fn build(&self, name: &str) -> Result<Progress, IndexError> {
        let mut build = self.index_build(name);
        while build.step().await? {}
        let progress = build.progress().await?;
        self.analyze(name).await?;
        Ok(progress)
    }

    /// Finishes all pending index builds, and removes the leftover entries of dropped indexes.
    ///
    /// # Errors
    /// As [`IndexBuild::step`].
    pub async fn build_all(&self) -> Result<(), IndexError> {
        for (name, state) in self.states(&self.inner.database.begin()).await? {
            if state == IndexState::Building {
                self.build(&name).await?;
            }
        }
        self.clear_dropped(&RemovalProgress::default()).await
    }

    /// Rebuilds an index: disables it, removes its entries, and indexes every record. Queries do
    /// not use it until it is done.
    ///
    /// # Errors
    /// As [`IndexBuild::step`].
    pub async fn rebuild(&self, name: &str) -> Result<Progress, IndexError> {
        self.disable(name).await?;
        self.build(name).await
    }
}

impl<C: Codec> IndexBuild<C> {
    /// Limits the number of records in a step, however quick the steps are.
    pub fn records_max(mut self, records: usize) -> Self {
        self.pace.limit(records);
        self
    }

    /// Runs the next step; returns whether there is more to do.
    ///
    /// # Errors
    /// [`IndexError::NoSuchIndex`]; [`IndexError::NotUnique`] when two records have the same tuple
    /// of a unique index: change one of them, and continue.
    pub async fn step(&mut self) -> Result<bool, IndexError> {
        let count = self.collection.inner.keys.len();
        if self.partition == count {
            return Ok(false);
        }
        let began = runtime::now();
        match self.try_step().await {
            Ok(step) => {
                let took = runtime::now().duration_since(began);
                self.done(step, took).await;
            }
            Err(IndexError::Transaction(error)) => self.failed(error).await?,
            Err(error) => return Err(error),
        }
        Ok(self.partition < count)
    }

    /// The progress over all partitions.
    ///
    /// # Errors
    /// Read errors.
    pub async fn progress(&self) -> Result<Progress, IndexError> {
        let inner = &self.collection.inner;
        let reader = Reader::from(&inner.database.begin());
        let mut sum = Progress::default();
        for (catalog, keys) in inner.catalogs(&reader).await?.iter().zip(inner.keys.iter()) {
            let index = find_index(catalog, &self.name)?;
            let stored = reader.get_many(&[keys.progress(index.number)?, keys.count()?]).await?;
            let done = StoredProgress::decode(stored[0].as_ref())?.done;
            sum.records += done.records;
            sum.entries += done.entries;
            sum.records_estimate += decode_count(stored[1].as_ref());
        }
        Ok(sum)
    }

    async fn done(&mut self, step: StepOutcome, took: Duration) {
        self.failures = 0;
        if let StepOutcome::Cleared(_, last) = &step {
            self.cleared = Some(last.clone());
        }
        match step {
            StepOutcome::Readable => (self.partition, self.end) = (self.partition + 1, None.into()),
            StepOutcome::Cleared(worked, _)
            | StepOutcome::Worked(worked)
            | StepOutcome::Indexed(worked, _) => {
                self.pace.done(worked, took);
                self.pace.yield_to_clients(&self.collection.inner.database, worked).await;
            }
        }
    }

    /// Waits before the next attempt, if there is one. A step whose outcome is unknown can always
    /// be retried: the next one starts from the stored progress.
    async fn failed(&mut self, error: TransactionError) -> Result<(), IndexError> {
        let options = self.collection.inner.database.options();
        let may_pass = error.is_retryable() || error.may_have_committed();
        // Of conflicting transactions one commits, so retries make progress and need no limit.
        let is_conflict = matches!(error, TransactionError::Conflict(_));
        if !may_pass || (!is_conflict && self.failures >= options.attempts_max) {
            return Err(error.into());
        }
        self.failures += 1;
        tracing::debug!(index = self.name, %error, "a step of a build runs again");
        self.pace.failed();
        let doubled = options.backoff_ms_min << self.failures.min(16);
        runtime::sleep(Duration::from_millis(doubled.min(options.backoff_ms_max))).await;
        Ok(())
    }

    /// Commits a step and prepares the next one at the same time. That work is wasted when the
    /// commit conflicts with writes, so it is not done after a step that failed.
    async fn try_step(&mut self) -> Result<StepOutcome, IndexError> {
        let prepared = match self.ahead.take() {
            Some(prepared) => prepared,
            None => self.prepare(None).await?,
        };
        let next = async {
            match &prepared.step {
                // The next attempt, which reads the stored progress, meets an error again and
                // reports it.
                StepOutcome::Indexed(_, progress) if self.failures == 0 => {
                    self.prepare(Some(progress.clone())).await.ok()
                }
                _ => None,
            }
        };
        let (committed, next) = future::join(prepared.tx.commit(), next).await;
        committed?;
        self.ahead = next;
        Ok(prepared.step)
    }

    /// Prepares a step, from the stored progress or from the one that is being committed.
    async fn prepare(&self, progress: Option<StoredProgress>) -> Result<PreparedStep, IndexError> {
        let inner = &self.collection.inner;
        let tx = inner.database.begin();
        let build_step = BuildStep {
            inner,
            tx: &tx,
            keys: &inner.keys[self.partition],
            cleared: self.cleared.as_ref(),
            end: &self.end,
        };
        match build_step.prepare(&self.name, progress, self.pace.size()).await {
            Ok(step) => Ok(PreparedStep { tx, step }),
            Err(error) => {
                // Reads of several shards may have been inconsistent; the error is real only if
                // they were not.
                tx.validate().await?;
                Err(error)
            }
        }
    }
}
