//! Snapshots of busy keys, under the shared locks of a transaction that is never decided.

use aspen_core::access::KeySet;
use aspen_core::{
    CommitReply, CommitStep, Operation, Participant, Resolution, ShardId, Transaction,
    TransactionId, WriteError, WriteFailure,
};
use aspen_sharding::SHARDS_ASKED_MAX;
use futures_util::future::join;
use futures_util::stream::{self, StreamExt, TryStreamExt};

use super::CrossShardStore;
use super::commit::is_dropped_result;
use super::lock_wait::{LockWait, lock_of};
use super::resolver::unexpected_reply;
use crate::error::has_lost_session;
use crate::shard_access::Revisions;

/// The locks of one attempt.
struct SharedLocks<'a> {
    id: TransactionId,
    deciding_shard: ShardId,
    others: &'a [ShardId],
    keys: &'a KeySet,
    order: LockOrder,
}

/// How an attempt rules out that its locks were released without an abort record. A waiter does
/// that if the deciding shard has not prepared the transaction, and its id is below the shard's
/// floor.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LockOrder {
    /// The outcome is read after the deciding shard's lock is released, so it shows the floor.
    Parallel,
    /// Nobody meets a lock before the deciding shard has it. This takes a round more, but works
    /// with any floor.
    DecidingShardFirst,
}

#[derive(Debug, PartialEq)]
enum LockOutcome {
    Taken(Revisions),
    Aborted,
    BelowFloor,
}

impl<S: Participant + ?Sized + 'static> CrossShardStore<S> {
    /// Returns the revisions of `owners` while `keys` are locked in all of them. Nodes call this
    /// for [`Participant::shared_snapshot`]. Applications should take a [`crate::Snapshot`], which
    /// avoids the locks where it can.
    ///
    /// # Errors
    /// Fails like any write.
    pub async fn locked_snapshot(
        &self,
        keys: &KeySet,
        owners: &[ShardId],
    ) -> Result<Revisions, WriteError> {
        let Some(&deciding_shard) = owners.first() else { return Ok(Revisions::new()) };
        let mut lock_wait = LockWait::new(self.coordinator.options());
        let mut order = LockOrder::Parallel;
        loop {
            let id = self.coordinator.new_id(deciding_shard);
            let lock = SharedLocks { id, deciding_shard, others: &owners[1..], keys, order };
            match self.attempt_snapshot(&lock, owners).await {
                Ok(LockOutcome::Taken(revisions)) => return Ok(revisions),
                Ok(LockOutcome::Aborted) => {}
                Ok(LockOutcome::BelowFloor) => order = LockOrder::DecidingShardFirst,
                // The steps write no data, so a new attempt is safe whatever became of them.
                Err(error) if has_lost_session(&error) || is_dropped_result(&error) => {}
                Err(error) => return Err(error),
            }
            if !lock_wait.pause().await {
                let detail = "the shards were not locked for long enough to read their revisions";
                return Err(WriteError::not_applied(WriteFailure::Timeout(detail.to_owned())));
            }
        }
    }

    /// Locks the keys in every shard, reads the revisions, and releases the locks.
    async fn attempt_snapshot(
        &self,
        lock: &SharedLocks<'_>,
        owners: &[ShardId],
    ) -> Result<LockOutcome, WriteError> {
        let found = match self.lock_all(lock, owners).await {
            Ok(()) => self.newest_revisions(owners).await,
            // The deciding shard refuses the lock if the abort record was there first.
            Err(error) if matches!(error.failure, WriteFailure::Rejected(_)) => Err(error),
            Err(error) => {
                self.unlock(lock.id, owners).await;
                return Err(error);
            }
        };
        let (outcome, ()) = join(self.conclude(lock), self.unlock(lock.id, lock.others)).await;
        Ok(match outcome? {
            Resolution::Undecided => LockOutcome::Taken(found?),
            Resolution::Unknown => LockOutcome::BelowFloor,
            Resolution::Aborted | Resolution::Committed { .. } => LockOutcome::Aborted,
        })
    }

    async fn lock_all(&self, lock: &SharedLocks<'_>, owners: &[ShardId]) -> Result<(), WriteError> {
        let unlocked = match lock.order {
            LockOrder::Parallel => owners,
            LockOrder::DecidingShardFirst => {
                self.lock(lock, lock.deciding_shard).await?;
                lock.others
            }
        };
        let locking: Vec<_> = unlocked.iter().map(|shard| self.lock(lock, *shard)).collect();
        stream::iter(locking).buffer_unordered(SHARDS_ASKED_MAX).try_collect().await
    }

    /// Releases the deciding shard's lock, and returns the outcome. It is `Undecided` only if
    /// nobody was ever told to release a lock; see [`LockOrder`].
    async fn conclude(&self, lock: &SharedLocks<'_>) -> Result<Resolution, WriteError> {
        let SharedLocks { id, deciding_shard, order, .. } = *lock;
        if order == LockOrder::Parallel {
            self.resolver.finish(deciding_shard, id, false).await?;
            return self.resolver.outcome(deciding_shard, id, false).await;
        }
        let outcome = self.resolver.outcome(deciding_shard, id, false).await;
        self.unlock(id, &[deciding_shard]).await;
        outcome
    }

    async fn unlock(&self, id: TransactionId, shards: &[ShardId]) {
        if let Err(error) = self.resolver.finish_each(id, shards, false).await {
            tracing::debug!(%id, %error, "locks are left for others to release");
        }
    }

    /// Takes a shared lock on the keys in one shard. It waits for locks that it meets while it
    /// holds those of other shards; there is no deadlock, since everybody else gives way.
    async fn lock(&self, lock: &SharedLocks<'_>, shard: ShardId) -> Result<(), WriteError> {
        let SharedLocks { id, deciding_shard, keys, .. } = *lock;
        let lock_ms = self.coordinator.options().lock_ms;
        let scans = self.ranges_in(shard, keys).map(|range| Operation::Scan { range, limit: 0 });
        let success = scans.collect();
        let transaction = Transaction { success, ..Transaction::default() };
        let step = CommitStep::Prepare { id, coordinator: deciding_shard, lock_ms, transaction };
        let mut lock_wait = LockWait::new(self.coordinator.options());
        loop {
            let error = match self.resolver.shard(shard)?.commit_step(step.clone()).await {
                Ok(CommitReply::Prepared { .. }) => return Ok(()),
                Ok(other) => return Err(unexpected_reply(&other)),
                Err(error) => error,
            };
            let Some(held) = lock_of(&error) else { return Err(error) };
            if !lock_wait.wait(&self.resolver, shard, held).await {
                return Err(error);
            }
        }
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;

    use aspen_core::{KeyRange, MemoryStore, Shards, runtime};
    use aspen_sharding::ShardedStore;

    use super::*;

    #[tokio::test]
    async fn a_snapshot_that_is_aborted_before_its_last_lock_begins_again() {
        let shards = ShardedStore::new(vec![Arc::new(MemoryStore::new()), Arc::default()]);
        let (store, all) = (CrossShardStore::over(&shards.unwrap()), KeyRange::all());
        let id = TransactionId { begun_ms: runtime::unix_time_ms(), nonce: [1; 16] };
        let owners = store.owners(&all);
        store.resolver.outcome(owners[0], id, true).await.unwrap();
        for order in [LockOrder::Parallel, LockOrder::DecidingShardFirst] {
            let (deciding_shard, others, keys) = (owners[0], &owners[1..], &all.clone().into());
            let lock = SharedLocks { id, deciding_shard, others, keys, order };
            assert_eq!(store.attempt_snapshot(&lock, &owners).await, Ok(LockOutcome::Aborted));
        }
    }

    /// Below the floor, a writer may have released a lock without leaving an abort record.
    #[tokio::test]
    async fn a_snapshot_below_the_floor_counts_only_if_it_locks_the_deciding_shard_first() {
        let shards = ShardedStore::new(vec![Arc::new(MemoryStore::new()), Arc::default()]);
        let (store, all) = (CrossShardStore::over(&shards.unwrap()), KeyRange::all());
        let (owners, now_ms) = (store.owners(&all), runtime::unix_time_ms());
        for number in 0..=aspen_core::ABORT_RECORDS_MAX as u64 {
            let id = TransactionId { begun_ms: now_ms + 600_000 + number, nonce: [1; 16] };
            store.resolver.outcome(owners[0], id, true).await.unwrap();
        }
        let (deciding_shard, others, keys) = (owners[0], &owners[1..], &all.clone().into());
        let id = TransactionId { begun_ms: now_ms, nonce: [2; 16] };
        let lock = SharedLocks { id, deciding_shard, others, keys, order: LockOrder::Parallel };
        assert_eq!(store.attempt_snapshot(&lock, &owners).await, Ok(LockOutcome::BelowFloor));
        assert_eq!(store.locked_snapshot(keys, &owners).await.unwrap().len(), 2);
    }
}
