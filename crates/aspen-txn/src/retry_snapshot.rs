//! The snapshots on which a read-only transaction runs again after a conflict.
//!
//! The second attempt reads a snapshot of the partitions that the first one read. The third reads
//! a snapshot of everything that it may read, so it cannot conflict. The transaction's place in the
//! serial order is the instant of its snapshot.

use std::collections::BTreeSet;
use std::sync::Arc;

use aspen_core::access::KeySet;
use aspen_core::{Access, ConsistentCut, KeyRange, KeyValueStore, ReadConflict, ShardId};
use aspen_sharding::partition;

use crate::TransactionError;
use crate::commit::Commit;
use crate::moved::{has_moved, retry_moved};
use crate::read_set::Conflicts;
use crate::shard_access::ShardAccess;
use crate::stored_reads::StoredReads;

pub(crate) struct RetrySnapshot {
    /// The store with the shards of the revisions.
    pub(crate) store: Arc<dyn KeyValueStore>,
    pub(crate) cut: ConsistentCut,
}

impl RetrySnapshot {
    /// Returns the reads that the snapshot does not vouch for.
    ///
    /// Its revisions precede its instant, so another key that is still unchanged had the same value
    /// then. Another shard was read after that instant, so all reads must still be unchanged.
    pub(crate) fn reads_to_check(&self, mut reads: Conflicts) -> Conflicts {
        if reads.keys().all(|shard| self.cut.unchecked_revisions().contains_key(shard)) {
            reads.retain(|_, reads| {
                reads.retain(|read| !self.cut.covers(&range_of(read)));
                !reads.is_empty()
            });
        }
        reads
    }
}

/// What the read-only attempts of a run have read without success.
#[derive(Default)]
pub(crate) struct LostReads {
    attempts: u32,
    keys: KeySet,
    shards: BTreeSet<ShardId>,
}

impl LostReads {
    pub(crate) fn add(&mut self, lost: &Commit) {
        let reads = lost.parts.values().flat_map(|part| &part.read_conflicts).map(range_of);
        self.keys = reads.chain(self.keys.ranges().iter().cloned()).collect();
        self.shards.extend(lost.read_revisions.keys());
        self.attempts += 1;
    }

    /// Takes the snapshot for the next attempt. Returns `None` if a resize has left one shard.
    pub(crate) async fn snapshot(
        &self,
        store: &Arc<dyn KeyValueStore>,
    ) -> Result<Option<RetrySnapshot>, TransactionError> {
        retry_moved(has_moved, || self.snapshot_once(store.clone())).await
    }

    async fn snapshot_once(
        &self,
        store: Arc<dyn KeyValueStore>,
    ) -> Result<Option<RetrySnapshot>, TransactionError> {
        let newest = StoredReads::new(store, None);
        let ShardAccess::All(shards) = newest.shards().await? else { return Ok(None) };
        let mut optional = Vec::new();
        let mut keys = shards.readable_keys().await.map_err(TransactionError::of_read)?;
        if self.attempts == 1 {
            keys = widened(&self.keys, &keys);
        } else {
            optional = shards.owners(&KeyRange::all());
            optional.retain(|shard| !self.shards.contains(shard));
        }
        let cut = ConsistentCut::of_keys(shards, keys, &optional).await;
        let cut = cut.map_err(TransactionError::of_write)?;
        Ok(Some(RetrySnapshot { store: newest.fixed_store(), cut }))
    }
}

fn range_of(read: &ReadConflict) -> KeyRange {
    Access::of_conflict(read).span.to_range()
}

/// Adds the readable part of the partition in which each range starts.
fn widened(keys: &KeySet, readable: &KeySet) -> KeySet {
    let partitions = keys.ranges().iter().filter_map(|range| {
        let name = partition(&range.start);
        let whole = KeyRange::half_open(name.to_vec(), [name, &[1]].concat());
        let own = readable.ranges().iter().find(|own| own.contains(&range.start))?;
        Some(whole.intersection(own))
    });
    partitions.chain(keys.ranges().iter().cloned()).collect()
}
