//! Snapshots of several shards: a revision of each that together are one consistent state.

use std::collections::BTreeMap;

use aspen_core::access::TicketTag;
use aspen_core::{
    CommitReply, CommitStep, KeyRange, Operation, Participant, ReadConflict, Rejection, Resolution,
    ShardId, Shards, Transaction, TransactionId, WriteError, WriteFailure, runtime,
};
use aspen_sharding::SHARDS_ASKED_MAX;
use futures_util::stream::{self, StreamExt, TryStreamExt};

use super::CrossShardStore;
use super::lock_wait::{LockWait, lock_of};
use super::resolver::unexpected_reply;
use super::shards::to_write_error;
use crate::shard_access::Revisions;

/// How often to read the revisions and validate them without locks. If writes interfere each time,
/// the next attempt locks the shards against writes.
const UNLOCKED_ATTEMPTS: u32 = 3;

impl<S: Participant + ?Sized + 'static> CrossShardStore<S> {
    /// The newest revisions of the shards of a range, which together are one consistent state.
    pub(super) async fn consistent_revisions(
        &self,
        range: &KeyRange,
    ) -> Result<Revisions, WriteError> {
        let owners = self.owners(range);
        for _ in 0..UNLOCKED_ATTEMPTS {
            match self.consistent_revisions_unlocked(range, &owners).await {
                Err(error) if has_changed(&error) => {}
                // A scoped ticket's transactions give way to a snapshot's lock.
                Err(error) if is_locked_by_scope(&error) => break,
                found => return found,
            }
        }
        match self.consistent_revisions_locked(range, &owners).await {
            Err(denied) if matches!(denied.failure, WriteFailure::Denied(_)) => {
                let Some(shard) = owners.first() else { return Err(denied) };
                let found = self.resolver.shard(*shard)?.snapshot_of_store(range).await;
                found.map_err(to_write_error)?.ok_or(denied)
            }
            found => found,
        }
    }

    async fn consistent_revisions_unlocked(
        &self,
        range: &KeyRange,
        owners: &[ShardId],
    ) -> Result<Revisions, WriteError> {
        let found = self.newest_revisions(range, owners).await?;
        if owners.len() == 1 {
            return Ok(found);
        }
        if runtime::planted("snapshot-of-two-moments") {
            let later = self.newest_revisions(range, owners).await?;
            return Ok(later.into_iter().chain(found.into_iter().take(1)).collect());
        }
        let unchanged = found.iter().map(|(shard, read_revision)| {
            let (range, read_revision) = (range.clone(), *read_revision);
            (*shard, vec![ReadConflict::Range { range, read_revision }])
        });
        self.validate_all(unchanged.collect()).await.map(|()| found)
    }

    async fn newest_revisions(
        &self,
        range: &KeyRange,
        owners: &[ShardId],
    ) -> Result<Revisions, WriteError> {
        self.revisions(range, owners, &BTreeMap::new()).await.map_err(to_write_error)
    }

    /// [`Self::consistent_revisions`] while all shards are locked against writes, by a transaction
    /// that is never decided.
    async fn consistent_revisions_locked(
        &self,
        range: &KeyRange,
        owners: &[ShardId],
    ) -> Result<Revisions, WriteError> {
        let mut lock_wait = LockWait::new(self.coordinator.options());
        loop {
            let id =
                TransactionId { begun_ms: runtime::unix_time_ms(), nonce: runtime::random_bytes() };
            let found = self.revisions_under_lock(id, range, owners).await;
            if let Err(error) = self.resolver.finish_each(id, owners, false).await {
                tracing::debug!(%id, %error, "locks are left for others to release");
            }
            if let Some(found) = found? {
                return Ok(found);
            }
            if !lock_wait.pause().await {
                let detail = "the shards were not locked for long enough to read their revisions";
                return Err(WriteError::not_applied(WriteFailure::Timeout(detail.to_owned())));
            }
        }
    }

    /// Locks the range in every shard and reads the revisions. `None` when somebody has released
    /// the locks in the meantime: that begins with an abort record in the deciding shard, which is
    /// the first one.
    async fn revisions_under_lock(
        &self,
        id: TransactionId,
        range: &KeyRange,
        owners: &[ShardId],
    ) -> Result<Option<Revisions>, WriteError> {
        let Some(deciding_shard) = owners.first().copied() else { return Ok(None) };
        let locked = owners.iter().map(|shard| self.lock(id, deciding_shard, *shard, range));
        let locked: Vec<_> = locked.collect();
        let locking = stream::iter(locked).buffer_unordered(SHARDS_ASKED_MAX).try_collect::<()>();
        let found = match locking.await {
            Ok(()) => self.newest_revisions(range, owners).await,
            // The deciding shard refuses the lock if the abort record was there first.
            Err(error) if matches!(error.failure, WriteFailure::Rejected(_)) => Err(error),
            Err(error) => return Err(error),
        };
        match self.resolver.outcome(deciding_shard, id, false).await? {
            Resolution::Undecided => found.map(Some),
            _ => Ok(None),
        }
    }

    /// Takes a shared lock on the range in one shard. It waits for locks that it meets while it
    /// holds those of other shards; there is no deadlock, since everybody else gives way.
    async fn lock(
        &self,
        id: TransactionId,
        deciding_shard: ShardId,
        shard: ShardId,
        range: &KeyRange,
    ) -> Result<(), WriteError> {
        let lock_ms = self.coordinator.options().lock_ms;
        let success = vec![Operation::Scan { range: range.clone(), limit: 1 }];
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

fn is_locked_by_scope(error: &WriteError) -> bool {
    lock_of(error).is_some_and(|held| TicketTag::of(&held.holder.nonce).is_some())
}

/// Whether a validation has failed because the range was written to, or because so much was written
/// that the history is gone.
fn has_changed(error: &WriteError) -> bool {
    matches!(
        error.failure,
        WriteFailure::Rejected(Rejection::Conflict(_) | Rejection::Compacted { .. })
    )
}

#[cfg(all(test, not(madsim)))]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;

    use aspen_core::MemoryStore;
    use aspen_sharding::ShardedStore;

    use super::*;

    #[tokio::test]
    async fn a_snapshot_that_is_aborted_before_its_last_lock_begins_again() {
        let shards = ShardedStore::new(vec![Arc::new(MemoryStore::new()), Arc::default()]);
        let (store, all) = (CrossShardStore::over(&shards.unwrap()), KeyRange::all());
        let id = TransactionId { begun_ms: runtime::unix_time_ms(), nonce: [1; 16] };
        let owners = store.owners(&all);
        store.resolver.outcome(owners[0], id, true).await.unwrap();
        assert_eq!(store.revisions_under_lock(id, &all, &owners).await.unwrap(), None);
    }
}
