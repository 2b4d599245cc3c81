//! The locks that transactions over several shards hold on keys and ranges.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aspen_core::access::KeySet;
use aspen_core::{
    Access, Key, LockHeld, LockMode, ShardId, Span, Transaction, TransactionId, runtime,
};
use serde::{Deserialize, Serialize};

use super::transactions::CommitRecord;

/// A participant's part of a transaction that is prepared.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prepared {
    /// Which shard decides it.
    pub coordinator: ShardId,
    /// How long others that meet its locks wait before they have it aborted, in milliseconds.
    pub lock_ms: u64,
    /// What it read, and what it does when it is committed.
    pub transaction: Transaction,
}

/// The locks of prepared transactions, by what is locked, and the records of committed ones, which
/// lock nothing: all that others must resolve when a coordinator is gone.
///
/// Each replica numbers its prepares, so that a reader can ignore locks that were taken after it
/// began.
#[derive(Clone, Debug, Default)]
pub struct LockTable {
    holders: BTreeMap<TransactionId, Holder>,
    prepares: u64,
    /// The holders of a key, in the order of ids, each once with its strictest mode.
    keys: BTreeMap<Key, Vec<(TransactionId, LockMode)>>,
    /// Few transactions lock ranges, so a lookup searches all of them.
    ranges: BTreeMap<TransactionId, RangeLocks>,
    records: BTreeMap<TransactionId, Arc<CommitRecord>>,
    /// The aborted and finished transactions whose outcomes are kept.
    outcomes: BTreeSet<TransactionId>,
}

/// The ranges that one transaction locks.
#[derive(Clone, Debug)]
struct RangeLocks {
    shared: KeySet,
    exclusive: KeySet,
    /// See [`Transaction::range_count`].
    count: usize,
}

impl RangeLocks {
    fn block(&self, wanted: &Access) -> bool {
        let overlaps = |keys: &KeySet| match &wanted.span {
            Span::Key(key) => keys.contains(key.as_bytes()),
            Span::Range(range) => keys.overlaps(range),
        };
        overlaps(&self.exclusive) || (wanted.mode == LockMode::Exclusive && overlaps(&self.shared))
    }
}

#[derive(Clone, Debug)]
struct Holder {
    prepared: Arc<Prepared>,
    /// The number of its prepare on this replica.
    number: u64,
}

impl LockTable {
    /// How many prepares this replica has seen.
    pub fn prepares(&self) -> u64 {
        self.prepares
    }

    /// Forgets the order in which locks were taken: all count as older than any reader.
    pub(super) fn forget_order(&mut self) {
        self.prepares = 0;
        self.holders.values_mut().for_each(|holder| holder.number = 0);
    }

    /// Whether there are no locks.
    pub fn is_empty(&self) -> bool {
        self.holders.is_empty()
    }

    /// How many transactions hold locks.
    pub fn len(&self) -> usize {
        self.holders.len()
    }

    /// How many ranges are locked.
    pub fn ranges(&self) -> usize {
        self.ranges.values().map(|locks| locks.count).sum()
    }

    /// How many transactions lock ranges.
    pub(super) fn range_holders(&self) -> usize {
        self.ranges.len()
    }

    /// Adds a transaction's locks.
    pub fn insert(&mut self, id: TransactionId, prepared: Arc<Prepared>) {
        self.remove(id);
        if runtime::planted("locks-released-early") {
            return;
        }
        let (mut shared, mut exclusive) = (Vec::new(), Vec::new());
        for access in prepared.transaction.accesses() {
            match (access.span, access.mode) {
                (Span::Key(key), mode) => hold(self.keys.entry(key).or_default(), id, mode),
                (Span::Range(range), LockMode::Shared) => shared.push(range),
                (Span::Range(range), LockMode::Exclusive) => exclusive.push(range),
            }
        }
        let count = shared.len() + exclusive.len();
        if count > 0 {
            let [shared, exclusive] = [shared, exclusive].map(KeySet::from_iter);
            self.ranges.insert(id, RangeLocks { shared, exclusive, count });
        }
        self.prepares += 1;
        self.holders.insert(id, Holder { prepared, number: self.prepares });
    }

    /// Adds a transaction's commit record.
    pub(crate) fn keep_record(&mut self, id: TransactionId, record: Arc<CommitRecord>) {
        self.remove(id);
        self.records.insert(id, record);
    }

    /// Notes that the outcome of a transaction is kept.
    pub(super) fn keep_outcome(&mut self, id: TransactionId) {
        self.remove(id);
        self.outcomes.insert(id);
    }

    /// Counts the kept outcomes of transactions that began after `after_ms`.
    pub(super) fn outcomes_after(&self, after_ms: u64) -> usize {
        self.outcomes.iter().rev().take_while(|outcome| outcome.begun_ms > after_ms).count()
    }

    /// The transactions with a commit record, oldest first.
    pub fn records(&self) -> impl ExactSizeIterator<Item = LockHeld> {
        self.records.iter().map(|(holder, record)| {
            let CommitRecord { coordinator, lock_ms, .. } = **record;
            LockHeld { holder: *holder, coordinator, lock_ms }
        })
    }

    /// The transactions with locks or a commit record, oldest first.
    pub fn held(&self) -> Vec<LockHeld> {
        let prepared = self.holders.keys().filter_map(|id| self.held_by(*id));
        let mut held: Vec<LockHeld> = prepared.chain(self.records()).collect();
        held.sort_by_key(|held| held.holder);
        held
    }

    /// Releases a transaction's locks, or drops its record.
    pub fn remove(&mut self, id: TransactionId) {
        self.records.remove(&id);
        self.outcomes.remove(&id);
        let Some(holder) = self.holders.remove(&id) else { return };
        for access in holder.prepared.transaction.accesses() {
            let Span::Key(key) = access.span else { continue };
            if let Some(holders) = self.keys.get_mut(&key) {
                holders.retain(|(holder, _)| *holder != id);
                if holders.is_empty() {
                    self.keys.remove(&key);
                }
            }
        }
        self.ranges.remove(&id);
        debug_assert!(!self.is_empty() || (self.keys.is_empty() && self.ranges.is_empty()));
    }

    /// The oldest transaction whose lock is in the way of an access, among the first `prepares`.
    pub fn lock_on(&self, wanted: &Access, prepares: u64) -> Option<LockHeld> {
        let counts = |id: &TransactionId| {
            self.holders.get(id).is_some_and(|holder| holder.number <= prepares)
        };
        let in_the_way = |(id, mode): &(TransactionId, LockMode)| {
            (mode.excludes(wanted.mode) && counts(id)).then_some(*id)
        };
        let on_keys = match &wanted.span {
            Span::Key(key) => self.keys.get(key).into_iter().flatten().find_map(in_the_way),
            Span::Range(range) => {
                let inside = self.keys.range::<[u8], _>(range.bounds());
                inside.flat_map(|(_, holders)| holders).filter_map(in_the_way).min()
            }
        };
        let on_ranges = self.ranges.iter().find(|(id, locks)| locks.block(wanted) && counts(id));
        let on_ranges = on_ranges.map(|(id, _)| *id);
        self.held_by(on_keys.into_iter().chain(on_ranges).min()?)
    }

    /// Refuses what touches a lock: names the holder for the first such access.
    ///
    /// # Errors
    /// Names the holder.
    pub fn check(&self, accesses: impl IntoIterator<Item = Access>) -> Result<(), LockHeld> {
        self.check_first(u64::MAX, accesses)
    }

    /// The same for the locks of the first `prepares` only.
    ///
    /// # Errors
    /// Names the holder.
    pub(crate) fn check_first(
        &self,
        prepares: u64,
        accesses: impl IntoIterator<Item = Access>,
    ) -> Result<(), LockHeld> {
        if self.is_empty() {
            return Ok(());
        }
        let mut accesses = accesses.into_iter();
        accesses.find_map(|access| self.lock_on(&access, prepares)).map_or(Ok(()), Err)
    }

    /// The oldest holder.
    pub fn oldest(&self) -> Option<LockHeld> {
        self.held_by(*self.holders.first_key_value()?.0)
    }

    fn held_by(&self, id: TransactionId) -> Option<LockHeld> {
        let Prepared { coordinator, lock_ms, .. } = *self.holders.get(&id)?.prepared;
        Some(LockHeld { holder: id, coordinator, lock_ms })
    }
}

fn hold(holders: &mut Vec<(TransactionId, LockMode)>, id: TransactionId, mode: LockMode) {
    match holders.binary_search_by_key(&id, |(holder, _)| *holder) {
        Ok(place) => holders[place].1 = holders[place].1.max(mode),
        Err(place) => holders.insert(place, (id, mode)),
    }
}

#[cfg(test)]
mod tests {
    use aspen_core::{KeyRange, Operation, Value};

    use super::*;

    fn id(begun_ms: u64) -> TransactionId {
        TransactionId { begun_ms, nonce: [0; 16] }
    }

    fn key(text: &str) -> Key {
        Key::try_from(text).unwrap()
    }

    fn prepared(success: Vec<Operation>) -> Arc<Prepared> {
        let transaction = Transaction { success, ..Transaction::default() };
        Arc::new(Prepared { coordinator: ShardId::new(3), lock_ms: 9, transaction })
    }

    fn holder(locks: &LockTable, wanted: &Access) -> Option<u64> {
        locks.lock_on(wanted, u64::MAX).map(|held| held.holder.begun_ms)
    }

    #[test]
    fn the_oldest_in_the_way_is_named() {
        let mut locks = LockTable::default();
        let get = || Operation::Get { key: key("k") };
        let put = Operation::put(key("k"), Value::default());
        locks.insert(id(2), prepared(vec![get()]));
        locks.insert(id(1), prepared(vec![get(), get()]));
        assert_eq!(holder(&locks, &Access::read(&key("k"))), None, "readers share");
        assert_eq!(holder(&locks, &Access::write(&key("k"))), Some(1));
        locks.insert(id(3), prepared(vec![get(), put]));
        assert_eq!(holder(&locks, &Access::read(&key("k"))), Some(3), "it writes too");
        assert_eq!(holder(&locks, &Access::read_range(&KeyRange::prefix("k"))), Some(3));
        assert_eq!(holder(&locks, &Access::write(&key("kk"))), None);
        locks
            .insert(id(0), prepared(vec![Operation::DeleteRange { range: KeyRange::prefix("k") }]));
        assert_eq!(holder(&locks, &Access::read(&key("kk"))), Some(0));
        assert_eq!(holder(&locks, &Access::read_range(&KeyRange::from_key("ka"))), Some(0));
        assert_eq!(holder(&locks, &Access::read_range(&KeyRange::from_key("l"))), None);
        assert_eq!(locks.ranges(), 1);
        for begun_ms in 0..4 {
            locks.remove(id(begun_ms));
        }
        assert!(locks.is_empty() && locks.keys.is_empty() && locks.ranges.is_empty());
    }

    #[test]
    fn later_locks_do_not_concern_who_came_before() {
        let mut locks = LockTable::default();
        let put = |name| prepared(vec![Operation::put(key(name), Value::default())]);
        locks.insert(id(9), put("a"));
        let seen = locks.prepares();
        locks.insert(id(1), put("b"));
        let all = Access::read_range(&KeyRange::all());
        let found = |prepares| locks.lock_on(&all, prepares).map(|held| held.holder.begun_ms);
        assert_eq!((found(seen), found(u64::MAX), found(0)), (Some(9), Some(1), None));
        locks.forget_order();
        assert_eq!(locks.lock_on(&all, 0).map(|held| held.holder), Some(id(1)));
    }
}
