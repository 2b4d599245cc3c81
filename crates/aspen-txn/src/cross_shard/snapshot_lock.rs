//! Snapshots of busy keys, under the shared locks of a transaction that is never decided.

use aspen_core::access::KeySet;
use aspen_core::{
    CommitReply, CommitStep, Operation, Participant, Resolution, ShardId, Transaction,
    TransactionId, WriteError, WriteFailure, runtime,
};
use aspen_sharding::SHARDS_ASKED_MAX;
use futures_util::stream::{self, StreamExt, TryStreamExt};

use super::CrossShardStore;
use super::commit::is_dropped_result;
use super::lock_wait::{LockWait, lock_of};
use super::resolver::unexpected_reply;
use crate::error::has_lost_session;
use crate::shard_access::Revisions;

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
        let mut lock_wait = LockWait::new(self.coordinator.options());
        loop {
            let id =
                TransactionId { begun_ms: runtime::unix_time_ms(), nonce: runtime::random_bytes() };
            let found = self.revisions_under_lock(id, keys, owners).await;
            if let Err(error) = self.resolver.finish_each(id, owners, false).await {
                tracing::debug!(%id, %error, "locks are left for others to release");
            }
            match found {
                Ok(Some(found)) => return Ok(found),
                Ok(None) => {}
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

    /// Locks the keys in every shard and reads the revisions. `None` when somebody has released
    /// the locks in the meantime: that begins with an abort record in the deciding shard, which is
    /// the first one.
    async fn revisions_under_lock(
        &self,
        id: TransactionId,
        keys: &KeySet,
        owners: &[ShardId],
    ) -> Result<Option<Revisions>, WriteError> {
        let Some(deciding_shard) = owners.first().copied() else { return Ok(None) };
        let locked = owners.iter().map(|shard| self.lock(id, deciding_shard, *shard, keys));
        let locked: Vec<_> = locked.collect();
        let locking = stream::iter(locked).buffer_unordered(SHARDS_ASKED_MAX).try_collect::<()>();
        let found = match locking.await {
            Ok(()) => self.newest_revisions(owners).await,
            // The deciding shard refuses the lock if the abort record was there first.
            Err(error) if matches!(error.failure, WriteFailure::Rejected(_)) => Err(error),
            Err(error) => return Err(error),
        };
        match self.resolver.outcome(deciding_shard, id, false).await? {
            Resolution::Undecided => found.map(Some),
            _ => Ok(None),
        }
    }

    /// Takes a shared lock on the keys in one shard. It waits for locks that it meets while it
    /// holds those of other shards; there is no deadlock, since everybody else gives way.
    async fn lock(
        &self,
        id: TransactionId,
        deciding_shard: ShardId,
        shard: ShardId,
        keys: &KeySet,
    ) -> Result<(), WriteError> {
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

    use aspen_core::{KeyRange, MemoryStore, Shards};
    use aspen_sharding::ShardedStore;

    use super::*;

    #[tokio::test]
    async fn a_snapshot_that_is_aborted_before_its_last_lock_begins_again() {
        let shards = ShardedStore::new(vec![Arc::new(MemoryStore::new()), Arc::default()]);
        let (store, all) = (CrossShardStore::over(&shards.unwrap()), KeyRange::all());
        let id = TransactionId { begun_ms: runtime::unix_time_ms(), nonce: [1; 16] };
        let owners = store.owners(&all);
        store.resolver.outcome(owners[0], id, true).await.unwrap();
        assert_eq!(store.revisions_under_lock(id, &all.into(), &owners).await.unwrap(), None);
    }
}
