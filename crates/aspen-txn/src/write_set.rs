//! The write set of a transaction: its uncommitted writes, as an ordered overlay over the store.

mod pending;
mod stamped_key;

use std::collections::BTreeMap;
use std::collections::btree_map::Range;

use aspen_core::{
    AtomicOperation, InvalidRequest, Key, KeyRange, LeaseId, Operation, Revision, ScanOrder,
    StampPosition, TRANSACTION_BYTES_MAX, TRANSACTION_OPERATIONS_MAX, Value,
};

use crate::range_set::RangeSet;

pub(crate) use pending::{Lifetime, PendingWrite};
use stamped_key::StampedKey;

/// Pending writes, reduced to the operations that are still needed: cleared ranges come first, then
/// one entry for each key, then puts whose keys are not known before the commit.
#[derive(Clone, Debug, Default)]
pub(crate) struct WriteSet {
    cleared: RangeSet,
    points: BTreeMap<Key, PendingWrite>,
    stamped_keys: Vec<StampedKey>,
    /// The operations and bytes of points and stamped keys.
    operations: usize,
    bytes: usize,
}

/// The value of a key, as far as it follows from the pending writes.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum PendingValue {
    /// The stored one: there are no writes to the key.
    Stored,
    /// This one, whatever is stored.
    Known(Option<Value>),
    /// The stored one after these operations.
    Atomic(Vec<AtomicOperation>),
    /// One that is unknown until the commit, because of a versionstamp.
    Unreadable,
}

impl WriteSet {
    /// Sets a key.
    pub(crate) fn put(&mut self, key: Key, value: Value, lifetime: Lifetime) {
        self.update(key, |before, cleared| {
            let delete_first = !cleared && before.is_some_and(|before| before.deletes());
            Some(PendingWrite::Put { value, lifetime, delete_first })
        });
    }

    /// Removes a key.
    pub(crate) fn delete(&mut self, key: Key) {
        self.update(key, |_, cleared| (!cleared).then_some(PendingWrite::Delete));
    }

    /// Adds an atomic operation, or applies it immediately if the value is known.
    pub(crate) fn atomic(&mut self, key: Key, operation: AtomicOperation) {
        self.update(key.clone(), |before, cleared| match (before, cleared) {
            (Some(before), _) => before.then_atomic(key, operation, cleared),
            (None, true) => {
                let value = operation.apply(None)?;
                Some(PendingWrite::Put {
                    value,
                    lifetime: Lifetime::Unbounded,
                    delete_first: false,
                })
            }
            (None, false) => Some(PendingWrite::Atomic(vec![operation])),
        });
    }

    /// Removes every key of a range.
    ///
    /// # Errors
    /// When it is unknown whether the range will hold a stamped key of this transaction.
    pub(crate) fn delete_range(&mut self, range: KeyRange) -> Result<(), InvalidRequest> {
        if range.is_empty() {
            return Ok(());
        }
        for stamped in &self.stamped_keys {
            let keys = stamped.keys(Revision::ZERO);
            let both = keys.intersection(&range);
            if !both.is_empty() && both != keys {
                return Err(InvalidRequest::new(
                    "a range delete covers only some of the possible keys of a versionstamped key \
                     in the same transaction",
                ));
            }
        }
        self.drop_stamped_keys(&range);
        let inside: Vec<Key> = self.points_in(&range).map(|(key, _)| key.clone()).collect();
        for key in inside {
            self.update(key, |_, _| None);
        }
        self.cleared.insert(range);
        Ok(())
    }

    fn drop_stamped_keys(&mut self, range: &KeyRange) {
        let gone = |stamped: &StampedKey| stamped.keys(Revision::ZERO).overlaps(range);
        let dropped = self.stamped_keys.iter().filter(|stamped| gone(stamped));
        let (count, bytes) = dropped.fold((0, 0), |(count, bytes), stamped| {
            (count + 1, bytes + stamped.operation().len_bytes())
        });
        self.operations -= count;
        self.bytes -= bytes;
        self.stamped_keys.retain(|stamped| !gone(stamped));
    }

    /// Sets a key with the transaction's versionstamp in it or its value.
    ///
    /// # Errors
    /// When there is no placeholder at the position.
    pub(crate) fn put_versionstamped(
        &mut self,
        key: Key,
        value: Value,
        position: StampPosition,
        lease: Option<LeaseId>,
    ) -> Result<(), InvalidRequest> {
        position.validate(&key, &value)?;
        if let StampPosition::Key(offset) = position {
            let stamped = StampedKey { template: key, offset, value, lease };
            self.operations += 1;
            self.bytes += stamped.operation().len_bytes();
            self.stamped_keys.push(stamped);
            return Ok(());
        }
        let put = Operation::PutVersionstamped { key: key.clone(), value, position, lease };
        self.update(key.clone(), |before, cleared| {
            let delete_first = !cleared && before.is_some_and(|before| before.deletes());
            let delete = delete_first.then_some(Operation::Delete { key });
            Some(PendingWrite::Unreadable(delete.into_iter().chain([put]).collect()))
        });
        Ok(())
    }

    /// Replaces the entry of a key; `change` gets the one before, and whether the key lies in a
    /// cleared range.
    fn update(
        &mut self,
        key: Key,
        change: impl FnOnce(Option<PendingWrite>, bool) -> Option<PendingWrite>,
    ) {
        let cleared = self.cleared.contains(key.as_bytes());
        let before = self.points.remove(&key);
        if let Some(before) = &before {
            self.operations -= before.len();
            self.bytes -= before.len_bytes(&key);
        }
        if let Some(after) = change(before, cleared) {
            self.operations += after.len();
            self.bytes += after.len_bytes(&key);
            self.points.insert(key, after);
        }
    }

    /// Checks the limits of a transaction.
    ///
    /// # Errors
    /// Returns an error that names the exceeded limit.
    pub(crate) fn check_limits(&self) -> Result<(), InvalidRequest> {
        let operations = self.operations + self.cleared.len();
        let (most, name) = (TRANSACTION_OPERATIONS_MAX, "TRANSACTION_OPERATIONS_MAX");
        InvalidRequest::check_limit(name, most, operations)?;
        let bytes = self.bytes + self.cleared.len_bytes();
        InvalidRequest::check_limit("TRANSACTION_BYTES_MAX", TRANSACTION_BYTES_MAX, bytes)
    }

    /// The value of a key according to the writes, for a transaction that reads at `read_revision`.
    pub(crate) fn pending_value(&self, key: &Key, read_revision: Option<Revision>) -> PendingValue {
        let after = read_revision.unwrap_or(Revision::ZERO);
        if self.stamped_keys.iter().any(|stamped| stamped.may_be(key, after)) {
            return PendingValue::Unreadable;
        }
        match self.points.get(key) {
            Some(pending) => pending.value(),
            None if self.cleared.contains(key.as_bytes()) => PendingValue::Known(None),
            None => PendingValue::Stored,
        }
    }

    /// Whether there are stamped keys: then reads need the read revision to know which keys these
    /// may become.
    pub(crate) fn has_stamped_keys(&self) -> bool {
        !self.stamped_keys.is_empty()
    }

    /// The keys with an entry of their own in a range.
    pub(crate) fn points_in(&self, range: &KeyRange) -> Range<'_, Key, PendingWrite> {
        self.points.range::<[u8], _>(range.bounds())
    }

    /// Whether the key is in a cleared range.
    pub(crate) fn is_cleared(&self, key: &Key) -> bool {
        self.cleared.contains(key.as_bytes())
    }

    /// The parts of a range that were not cleared.
    pub(crate) fn uncleared(&self, range: &KeyRange) -> Vec<KeyRange> {
        self.cleared.gaps(range)
    }

    /// The first part of a range, in the order of a scan, that cannot be read before the commit.
    pub(crate) fn first_unreadable(
        &self,
        range: &KeyRange,
        order: ScanOrder,
        read_revision: Revision,
    ) -> Option<KeyRange> {
        let stamped = self.stamped_keys.iter().map(|stamped| stamped.keys(read_revision));
        let unreadable = |pending: &PendingWrite| matches!(pending, PendingWrite::Unreadable(_));
        let points = self.points_in(range).filter(|(_, pending)| unreadable(pending));
        let points = points.map(|(key, _)| KeyRange::single(key));
        let parts = stamped.chain(points).map(|part| part.intersection(range));
        let parts = parts.filter(|part| !part.is_empty());
        match order {
            ScanOrder::Forward => parts.min_by(|a, b| a.start.cmp(&b.start)),
            ScanOrder::Reverse => parts.max_by(|a, b| a.end.cmp(&b.end)),
        }
    }

    /// The operations to commit, in order.
    pub(crate) fn operations(&self) -> Vec<Operation> {
        let cleared = self.cleared.iter().map(|range| Operation::DeleteRange { range });
        let points = self.points.iter().flat_map(|(key, pending)| pending.operations(key));
        let stamped = self.stamped_keys.iter().map(StampedKey::operation);
        cleared.chain(points).chain(stamped).collect()
    }
}

#[cfg(test)]
mod tests;
