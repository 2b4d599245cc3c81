//! Router from keys to shards.

use aspen_core::{KeyRange, LeaseId, Operation, ReadConflict, ShardId, Transaction};

use crate::partition::ends_within;
use crate::{ShardCount, ShardSet, jump_hash, partition};

/// Says which shard owns a key. It knows nothing but their number.
///
/// ```
/// use aspen_sharding::{Router, ShardCount};
///
/// let router = Router::new(ShardCount::new(16)?);
/// let shard = router.shard_for_key(b"orders\0 1");
/// assert_eq!(router.shard_for_key(b"orders\0 2"), shard);
/// assert_eq!(router.shards_for_prefix(b"orders\0").sole(), Some(shard));
/// assert_eq!(router.shards_for_prefix(b"orders").len(), 16, "also the keys of `orders2`");
/// # Ok::<_, aspen_sharding::InvalidShardCount>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Router {
    count: ShardCount,
}

impl Router {
    /// A router over this many shards.
    pub const fn new(count: ShardCount) -> Self {
        Self { count }
    }

    /// How many shards there are.
    pub const fn count(&self) -> ShardCount {
        self.count
    }

    /// The shard that owns a key: `jump_hash(seahash(partition), count)`, as `docs/format.md` fixes
    /// it.
    pub fn shard_for_key(&self, key: &[u8]) -> ShardId {
        jump_hash(seahash::hash(partition(key)), self.count)
    }

    /// The home of a lease, where it is granted and kept alive: `jump_hash(id, count)`, as
    /// `docs/format.md` fixes it.
    pub fn shard_for_lease(&self, lease: LeaseId) -> ShardId {
        jump_hash(lease.get(), self.count)
    }

    /// The shard of all keys of the range, when they have one partition; otherwise `None`, since
    /// between two partitions lie infinitely many others. A range that can hold no key is its
    /// start's.
    pub fn shard_for_range(&self, range: &KeyRange) -> Option<ShardId> {
        let is_one = |end| range.is_empty() || ends_within(partition(&range.start), end);
        let end = range.end.as_ref().filter(|end| is_one(end));
        end.map(|_| self.shard_for_key(&range.start))
    }

    /// The same for what was read.
    pub fn shard_for_conflict(&self, conflict: &ReadConflict) -> Option<ShardId> {
        match conflict {
            ReadConflict::Key { key, .. } => Some(self.shard_for_key(key.as_bytes())),
            ReadConflict::Range { range, .. } => self.shard_for_range(range),
        }
    }

    /// The same for what a step touches.
    pub(crate) fn shard_for_operation(&self, operation: &Operation) -> Option<ShardId> {
        match operation {
            // A versionstamp goes over zero bytes and begins with one, so that the key's partition
            // is the same before and after.
            Operation::Put { key, .. }
            | Operation::PutVersionstamped { key, .. }
            | Operation::PutTtl { key, .. }
            | Operation::Atomic { key, .. }
            | Operation::Delete { key }
            | Operation::Get { key } => Some(self.shard_for_key(key.as_bytes())),
            Operation::DeleteRange { range } | Operation::Scan { range, .. } => {
                self.shard_for_range(range)
            }
        }
    }

    /// The same for everything that a transaction reads or writes in either branch.
    pub fn shard_for_each<'a>(
        &'a self,
        transaction: &'a Transaction,
    ) -> impl Iterator<Item = Option<ShardId>> + 'a {
        let compares = transaction.compares.iter();
        let compares = compares.map(|it| Some(self.shard_for_key(it.key.as_bytes())));
        let conflicts = transaction.read_conflicts.iter().map(|it| self.shard_for_conflict(it));
        let operations = transaction.success.iter().chain(&transaction.failure);
        compares.chain(conflicts).chain(operations.map(|it| self.shard_for_operation(it)))
    }

    /// Every shard that may own a key of the range: one or all.
    pub fn shards_for_range(&self, range: &KeyRange) -> ShardSet {
        self.one_or_all(self.shard_for_range(range))
    }

    /// Every shard that a transaction reads or writes in either branch.
    pub fn shards_for_transaction(&self, transaction: &Transaction) -> ShardSet {
        let mut shards = ShardSet::default();
        self.shard_for_each(transaction).for_each(|shard| shards.extend(self.one_or_all(shard)));
        shards
    }

    /// Every shard that may own a key that was read.
    pub fn shards_for_conflict(&self, conflict: &ReadConflict) -> ShardSet {
        self.one_or_all(self.shard_for_conflict(conflict))
    }

    /// Every shard that may own a key that a step touches.
    pub fn shards_for_operation(&self, operation: &Operation) -> ShardSet {
        self.one_or_all(self.shard_for_operation(operation))
    }

    fn one_or_all(&self, shard: Option<ShardId>) -> ShardSet {
        shard.map_or_else(|| ShardSet::all(self.count), ShardSet::one)
    }

    /// Every shard that may own a key with the prefix: one when the prefix has a zero byte, which
    /// ends the partition of all such keys.
    pub fn shards_for_prefix(&self, prefix: &[u8]) -> ShardSet {
        self.shards_for_range(&KeyRange::prefix(prefix.to_vec()))
    }
}

#[cfg(test)]
mod tests;
