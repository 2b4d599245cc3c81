//! The keys and ranges that a transaction reads and writes.

use serde::{Deserialize, Serialize};

use crate::codec::bounded::bounded_by;
use crate::{Key, KeyRange, LockMode, Span, TRANSACTION_OPERATIONS_MAX, Transaction};

/// How many read ranges, and how many written ranges, a footprint keeps. Ranges are compared in
/// pairs.
const FOOTPRINT_RANGES_MAX: usize = 64;

/// The memory that a key or a range takes in addition to its bytes.
const SPAN_OVERHEAD_BYTES: usize = 64;

bounded_by!(keys_bound, TRANSACTION_OPERATIONS_MAX);
bounded_by!(ranges_bound, FOOTPRINT_RANGES_MAX);

/// The keys and ranges that a transaction reads and writes. It is only used for hints, so that of
/// a very large transaction may be incomplete.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Footprint {
    reads: Spans,
    writes: Spans,
    /// Cross-shard transactions lock what they write, so that writers exclude each other too.
    is_cross_shard: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Spans {
    /// Sorted. A sender that breaks this only makes its own hints useless.
    #[serde(with = "keys_bound")]
    keys: Vec<Key>,
    #[serde(with = "ranges_bound")]
    ranges: Vec<KeyRange>,
}

impl Footprint {
    /// Returns the footprint of a transaction with these parts, one for each shard.
    pub fn of<'a>(parts: impl ExactSizeIterator<Item = &'a Transaction>) -> Self {
        let mut footprint = Self { is_cross_shard: parts.len() > 1, ..Self::default() };
        for access in parts.flat_map(Transaction::accesses) {
            match access.mode {
                LockMode::Shared => footprint.reads.add(access.span),
                LockMode::Exclusive => footprint.writes.add(access.span),
            }
        }
        footprint.reads.normalize();
        footprint.writes.normalize();
        footprint
    }

    /// Returns the single keys that are read, in order.
    pub fn read_keys(&self) -> &[Key] {
        &self.reads.keys
    }

    /// Returns the single keys that are written, in order.
    pub fn written_keys(&self) -> &[Key] {
        &self.writes.keys
    }

    /// Returns all single keys, whether read or written.
    pub fn keys(&self) -> impl Iterator<Item = &Key> {
        self.reads.keys.iter().chain(&self.writes.keys)
    }

    /// Returns all ranges, whether read or written.
    pub fn ranges(&self) -> impl Iterator<Item = &KeyRange> {
        self.reads.ranges.iter().chain(&self.writes.ranges)
    }

    /// Returns whether the transaction has parts in several shards.
    pub fn is_cross_shard(&self) -> bool {
        self.is_cross_shard
    }

    /// Returns an estimate of the memory that the footprint takes.
    pub fn len_bytes(&self) -> usize {
        let lengths = self.keys().map(|key| key.as_bytes().len());
        let lengths = lengths.chain(self.ranges().map(KeyRange::len_bytes));
        lengths.map(|len| len + SPAN_OVERHEAD_BYTES).sum()
    }

    /// Returns whether any key of `span` is read.
    pub fn reads_any(&self, span: &Span) -> bool {
        match span {
            Span::Key(key) => {
                self.reads.keys.binary_search(key).is_ok()
                    || self.reads.ranges.iter().any(|range| range.contains(key.as_bytes()))
            }
            Span::Range(range) => self.reads.first_in(range).is_some(),
        }
    }

    /// Returns a key through which one of two concurrent transactions could make the other fail.
    pub fn conflict<'a>(&'a self, other: &'a Self) -> Option<&'a [u8]> {
        let takes_locks = self.is_cross_shard || other.is_cross_shard;
        self.read_conflict(other)
            .or_else(|| takes_locks.then(|| self.writes.overlap(&other.writes))?)
    }

    /// Returns a key that one of two transactions writes and the other reads.
    pub fn read_conflict<'a>(&'a self, other: &'a Self) -> Option<&'a [u8]> {
        self.reads.overlap(&other.writes).or_else(|| self.writes.overlap(&other.reads))
    }
}

impl Spans {
    fn add(&mut self, span: Span) {
        match span {
            Span::Key(key) => self.keys.push(key),
            Span::Range(range) => match range.single_key() {
                Some(key) => self.keys.push(key),
                None => self.ranges.push(range),
            },
        }
    }

    fn normalize(&mut self) {
        self.keys.sort_unstable();
        self.keys.dedup();
        self.keys.truncate(TRANSACTION_OPERATIONS_MAX);
        self.ranges.sort_unstable();
        self.ranges.dedup();
        self.ranges.truncate(FOOTPRINT_RANGES_MAX);
    }

    fn overlap<'a>(&'a self, other: &'a Self) -> Option<&'a [u8]> {
        let (few, many) =
            if self.keys.len() <= other.keys.len() { (self, other) } else { (other, self) };
        let shared = few.keys.iter().find(|key| many.keys.binary_search(key).is_ok());
        (shared.map(Key::as_bytes))
            .or_else(|| self.ranges.iter().find_map(|range| other.first_in(range)))
            .or_else(|| other.ranges.iter().find_map(|range| self.first_key_in(range)))
    }

    /// Returns a key in `range`, or the start of its overlap with one of these ranges.
    fn first_in<'a>(&'a self, range: &'a KeyRange) -> Option<&'a [u8]> {
        self.first_key_in(range).or_else(|| {
            let own = self.ranges.iter().find(|own| own.overlaps(range))?;
            Some(std::cmp::max(&own.start[..], &range.start[..]))
        })
    }

    fn first_key_in(&self, range: &KeyRange) -> Option<&[u8]> {
        let first = self.keys.partition_point(|key| key.as_bytes() < &range.start[..]);
        self.keys.get(first).map(Key::as_bytes).filter(|key| range.contains(key))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{Access, Operation, ReadConflict, Revision};

    fn part() -> impl Strategy<Value = Transaction> {
        let key = || (1..12_u8).prop_map(|byte| Key::new(vec![byte]).unwrap());
        let range = move || {
            let between =
                (1..12_u8, 1..12_u8).prop_map(|(a, b)| KeyRange::half_open(vec![a], vec![b]));
            prop_oneof![between, key().prop_map(|key| KeyRange::single(&key))]
        };
        let read = prop_oneof![
            key().prop_map(|key| ReadConflict::Key { key, expected: Revision::ZERO }),
            range().prop_map(|range| ReadConflict::Range { range, read_revision: Revision::ZERO }),
        ];
        let write = prop_oneof![
            key().prop_map(|key| Operation::Delete { key }),
            range().prop_map(|range| Operation::DeleteRange { range }),
        ];
        (prop::collection::vec(read, 0..4), prop::collection::vec(write, 0..3)).prop_map(
            |(read_conflicts, success)| Transaction {
                read_conflicts,
                success,
                ..Transaction::default()
            },
        )
    }

    proptest! {
        #[test]
        fn footprints_conflict_exactly_if_their_accesses_do(a in part(), b in part()) {
            let any_pair = |modes: fn(LockMode, LockMode) -> bool| {
                let meets =
                    |x: &Access, y: Access| modes(x.mode, y.mode) && x.span.overlaps(&y.span);
                a.accesses().any(|x| b.accesses().any(|y| meets(&x, y)))
            };
            let [of_a, of_b] = [&a, &b].map(|part| Footprint::of([part].into_iter()));
            prop_assert_eq!(of_a.conflict(&of_b).is_some(), any_pair(|x, y| x != y));
            let locking = Footprint::of([&a, &Transaction::default()].into_iter());
            prop_assert_eq!(of_b.conflict(&locking).is_some(), any_pair(LockMode::excludes));
            let is_read = b.accesses().any(|access| of_a.reads_any(&access.span));
            prop_assert_eq!(is_read, any_pair(|x, _| x == LockMode::Shared));
        }
    }
}
