//! The keys and ranges that a transaction touches, with the locks that they need.

use serde::{Deserialize, Serialize};

use super::operation::stamped_range;
use crate::{Key, KeyRange, Operation, ReadConflict, Transaction};

/// The mode of a lock, or of the lock that an access needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum LockMode {
    /// For reading: others may read too.
    Shared,
    /// For writing: excludes everyone else.
    Exclusive,
}

impl LockMode {
    /// Returns whether the two modes conflict.
    pub fn excludes(self, other: Self) -> bool {
        self == Self::Exclusive || other == Self::Exclusive
    }
}

/// A key or a range of keys.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Span {
    /// One key.
    Key(Key),
    /// Every key in a range, including keys that do not exist.
    Range(KeyRange),
}

impl Span {
    /// Returns the span as a range.
    pub fn to_range(&self) -> KeyRange {
        match self {
            Self::Key(key) => KeyRange::single(key),
            Self::Range(range) => range.clone(),
        }
    }

    /// Returns whether the two spans have a key in common.
    pub fn overlaps(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Key(a), Self::Key(b)) => a == b,
            (Self::Key(key), Self::Range(range)) | (Self::Range(range), Self::Key(key)) => {
                range.contains(key.as_bytes())
            }
            (Self::Range(a), Self::Range(b)) => a.overlaps(b),
        }
    }
}

/// One access of a transaction to a key or a range.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Access {
    /// The keys.
    pub span: Span,
    /// The lock that it needs.
    pub mode: LockMode,
}

impl Access {
    /// A read of a key.
    pub fn read(key: &Key) -> Self {
        Self { span: Span::Key(key.clone()), mode: LockMode::Shared }
    }

    /// A write of a key.
    pub fn write(key: &Key) -> Self {
        Self { span: Span::Key(key.clone()), mode: LockMode::Exclusive }
    }

    /// A read of a range.
    pub fn read_range(range: &KeyRange) -> Self {
        Self { span: Span::Range(range.clone()), mode: LockMode::Shared }
    }

    fn write_range(range: KeyRange) -> Self {
        Self { span: Span::Range(range), mode: LockMode::Exclusive }
    }

    /// The read that a read conflict checks.
    pub fn of_conflict(conflict: &ReadConflict) -> Self {
        match conflict {
            ReadConflict::Key { key, .. } => Self::read(key),
            ReadConflict::Range { range, .. } => Self::read_range(range),
        }
    }

    /// Returns the access that an operation needs, regardless of the stored data.
    pub fn of_operation(operation: &Operation) -> Self {
        match operation {
            Operation::Put { key, .. }
            | Operation::PutTtl { key, .. }
            | Operation::Delete { key }
            | Operation::Atomic { key, .. } => Self::write(key),
            Operation::PutVersionstamped { key, position, .. } => {
                match stamped_range(key, *position) {
                    Some(range) => Self::write_range(range),
                    None => Self::write(key),
                }
            }
            Operation::DeleteRange { range } => Self::write_range(range.clone()),
            Operation::Get { key } => Self::read(key),
            Operation::Scan { range, .. } => Self::read_range(range),
        }
    }
}

impl Transaction {
    /// Everything that the transaction touches in either branch: its read conflicts, its compares,
    /// then its steps, in their order.
    pub fn accesses(&self) -> impl Iterator<Item = Access> {
        let conflicts = self.read_conflicts.iter().map(Access::of_conflict);
        let compares = self.compares.iter().map(|compare| Access::read(&compare.key));
        let steps = self.success.iter().chain(&self.failure).map(Access::of_operation);
        conflicts.chain(compares).chain(steps)
    }

    /// Returns how many of its accesses are ranges; see [`crate::RANGE_LOCKS_MAX`].
    pub fn range_count(&self) -> usize {
        self.accesses().filter(|access| matches!(access.span, Span::Range(_))).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Compare, StampPosition, Value, Versionstamp};

    fn key(text: &str) -> Key {
        Key::try_from(text).unwrap()
    }

    #[test]
    fn what_is_written_excludes_everyone_and_what_is_read_only_writers() {
        let (shared, exclusive) = (LockMode::Shared, LockMode::Exclusive);
        assert!(!shared.excludes(shared));
        assert!(shared.excludes(exclusive) && exclusive.excludes(shared));
        assert!(exclusive.excludes(exclusive));
    }

    #[test]
    fn spans_overlap_where_a_key_may_lie_in_both() {
        let span = |start: &str, end: &str| {
            Span::Range(KeyRange::half_open(start.to_owned(), end.to_owned()))
        };
        let b = Span::Key(key("b"));
        assert!(b.overlaps(&span("a", "c")) && span("b", "c").overlaps(&b));
        assert!(!b.overlaps(&span("a", "b")) && !b.overlaps(&Span::Key(key("c"))));
        assert!(span("a", "c").overlaps(&span("b", "d")));
        assert!(!span("a", "b").overlaps(&span("b", "c")), "the end is exclusive");
        assert!(!span("a", "z").overlaps(&span("c", "b")), "nothing lies in an empty range");
        assert!(Span::Range(KeyRange::all()).overlaps(&Span::Range(KeyRange::from_key("x"))));
    }

    #[test]
    fn a_transaction_touches_what_it_reads_and_writes() {
        let template = [&b"p\0"[..], &Versionstamp::PLACEHOLDER].concat();
        let stamped = Operation::PutVersionstamped {
            key: Key::new(template).unwrap(),
            value: Value::default(),
            position: StampPosition::Key(2),
            lease: None,
        };
        let range = KeyRange::half_open("r", "s");
        let transaction = Transaction {
            compares: vec![Compare::absent(key("c"))],
            read_conflicts: vec![ReadConflict::Key {
                key: key("k"),
                expected: crate::Revision::ZERO,
            }],
            success: vec![stamped, Operation::Get { key: key("g") }],
            failure: vec![Operation::DeleteRange { range: range.clone() }],
        };
        let expected = [
            Access::read(&key("k")),
            Access::read(&key("c")),
            Access::write_range(KeyRange::prefix("p\0")),
            Access::read(&key("g")),
            Access::write_range(range),
        ];
        assert_eq!(transaction.accesses().collect::<Vec<_>>(), expected);
    }
}
