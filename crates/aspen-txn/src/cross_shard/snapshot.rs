//! Snapshots of several shards: a revision of each that together are one consistent state.

use std::time::Duration;

use aspen_core::access::{KeySet, TicketTag};
use aspen_core::{
    Consistency, KeyRange, Participant, ReadConflict, ReadError, Rejection, Revision, ShardId,
    Shards, WriteError, WriteFailure, runtime,
};
use aspen_sharding::{SHARDS_ASKED_MAX, ShardSet};
use futures_util::future::join_all;
use futures_util::stream::{self, StreamExt, TryStreamExt};

use super::CrossShardStore;
use super::lock_wait::lock_of;
use crate::shard_access::Revisions;

/// How often to read the revisions and validate them without locks. If writes interfere each time,
/// the next attempt locks the shards against writes.
const UNLOCKED_ATTEMPTS: u32 = 2;

/// Shards have room for few range locks. More ranges are locked along with their gaps.
const EXACT_RANGES_MAX: usize = 16;

/// How long a snapshot waits for a shard that it can do without.
const OPTIONAL_SHARD_TIMEOUT: Duration = Duration::from_secs(2);

impl<S: Participant + ?Sized + 'static> CrossShardStore<S> {
    /// Returns revisions of `owners` that together are one state of `keys`. Each was read before
    /// the instant of that state.
    pub(super) async fn consistent_revisions(
        &self,
        keys: &KeySet,
        owners: &[ShardId],
    ) -> Result<Revisions, WriteError> {
        if let ([range], [_]) = (keys.ranges(), owners) {
            // A shard serves a scan at a revision that is a state of its whole range.
            return self
                .revisions(range, owners, &Revisions::new())
                .await
                .map_err(WriteError::after_read);
        }
        for _ in 0..UNLOCKED_ATTEMPTS {
            let found = self.newest_revisions(owners).await?;
            if runtime::planted("snapshot-of-two-moments") {
                let later = self.newest_revisions(owners).await?;
                return Ok(later.into_iter().chain(found.into_iter().take(1)).collect());
            }
            if self.is_one_state(keys, &found).await? {
                return Ok(found);
            }
        }
        // Even if a lock was taken, nothing was written.
        let locked = Box::pin(self.revisions_of_busy(keys, owners)).await;
        locked.map_err(|error| WriteError::not_applied(error.failure))
    }

    /// Returns a revision of one shard that is a state of all its keys.
    ///
    /// # Errors
    /// Fails like a scan of that shard.
    #[doc(hidden)]
    pub async fn snapshot_of_shard(&self, shard: ShardId) -> Result<Revisions, ReadError> {
        self.revisions(&KeyRange::all(), &[shard], &Revisions::new()).await
    }

    /// Like [`Self::snapshot_of_shard`], if `keys` were then still as at the revisions `since`. It
    /// takes no locks, however busy the shard is.
    ///
    /// # Errors
    /// Fails like a read, also if `since` has been compacted.
    #[doc(hidden)]
    pub async fn snapshot_if_unchanged(
        &self,
        shard: ShardId,
        keys: &KeySet,
        since: &Revisions,
    ) -> Result<Option<Revisions>, ReadError> {
        // In this order, the keys were unchanged at the instant of the shard's state.
        let revisions = self.snapshot_of_shard(shard).await?;
        let is_unchanged = self.is_one_state(keys, since).await;
        Ok(is_unchanged.map_err(WriteError::into_read_error)?.then_some(revisions))
    }

    /// Returns whether `keys` are unchanged since the revisions `at`, which are then one state.
    ///
    /// It waits for all shards, so that a snapshot takes no locks while one of them is unavailable
    /// or blocked by a failed coordinator.
    pub(super) async fn is_one_state(
        &self,
        keys: &KeySet,
        at: &Revisions,
    ) -> Result<bool, WriteError> {
        let mut checks = Vec::with_capacity(at.len());
        for (&shard, &read_revision) in at {
            let reads = self
                .ranges_in(shard, keys)
                .map(|range| ReadConflict::Range { range, read_revision });
            checks.push(self.validate_all([(shard, reads.collect())].into()));
        }
        let mut checks = stream::iter(checks).buffer_unordered(SHARDS_ASKED_MAX);
        let mut is_unchanged = true;
        while let Some(checked) = checks.next().await {
            match checked {
                // A scoped ticket's transactions give way to a snapshot's lock.
                Err(error) if has_changed(&error) || is_locked_by_scope(&error) => {
                    is_unchanged = false
                }
                checked => checked?,
            }
        }
        Ok(is_unchanged)
    }

    /// Locks the keys, through a node if the store has any.
    async fn revisions_of_busy(
        &self,
        keys: &KeySet,
        owners: &[ShardId],
    ) -> Result<Revisions, WriteError> {
        let first = self.resolver.shard(owners.first().copied().unwrap_or_default())?;
        let keys = &self.coarsened(keys).await?;
        match first.shared_snapshot(keys, owners).await? {
            Some(found) => Ok(found),
            None => self.locked_snapshot(keys, owners).await,
        }
    }

    /// Reduces many ranges to one for each range that the caller may read.
    async fn coarsened(&self, keys: &KeySet) -> Result<KeySet, WriteError> {
        if keys.ranges().len() <= runtime::limit("EXACT_RANGES_MAX", EXACT_RANGES_MAX, 1) {
            return Ok(keys.clone());
        }
        let readable = self.readable_keys().await.map_err(WriteError::after_read)?;
        let place =
            |range: &KeyRange| readable.ranges().partition_point(|own| own.start <= range.start);
        Ok(keys.ranges().chunk_by(|a, b| place(a) == place(b)).filter_map(covering).collect())
    }

    /// Returns the shards that may own one of the keys, except optional ones that do not respond.
    pub(super) async fn owners_of(&self, keys: &KeySet, optional: &[ShardId]) -> Vec<ShardId> {
        let mut owners = ShardSet::default();
        keys.ranges().iter().for_each(|range| owners.extend(self.router().shards_for_range(range)));
        let checks = owners.iter().map(|shard| async move {
            if optional.contains(&shard) {
                runtime::timeout(OPTIONAL_SHARD_TIMEOUT, self.revision_of(shard))
                    .await
                    .ok()?
                    .ok()?;
            }
            Some(shard)
        });
        join_all(checks).await.into_iter().flatten().collect()
    }

    /// Returns the ranges of which a shard may own a key.
    pub(super) fn ranges_in(
        &self,
        shard: ShardId,
        keys: &KeySet,
    ) -> impl Iterator<Item = KeyRange> {
        let router = self.router();
        let is_owned = move |range: &&KeyRange| {
            router.shard_for_range(range).is_none_or(|owner| owner == shard)
        };
        keys.ranges().iter().filter(is_owned).cloned()
    }

    /// Returns the newest revisions, without regard to locks.
    pub(super) async fn newest_revisions(
        &self,
        owners: &[ShardId],
    ) -> Result<Revisions, WriteError> {
        let requests: Vec<_> = owners.iter().map(|shard| self.revision_of(*shard)).collect();
        stream::iter(requests).buffer_unordered(SHARDS_ASKED_MAX).try_collect().await
    }

    async fn revision_of(&self, shard: ShardId) -> Result<(ShardId, Revision), WriteError> {
        let read = self.read_keys_of_shard(shard, Vec::new(), Consistency::Linearizable).await;
        read.map(|(shard, revision, _)| (shard, revision)).map_err(WriteError::after_read)
    }
}

/// Returns the smallest range that contains these ordered ones.
fn covering(ranges: &[KeyRange]) -> Option<KeyRange> {
    Some(KeyRange { start: ranges.first()?.start.clone(), end: ranges.last()?.end.clone() })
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
