//! The replicated commands of the etcd keyspace, [`crate::GroupId::ETCD`].
//!
//! A write returns only its revision and its branch. The gateway reads everything else from the
//! history, so a reply always fits into a session, and replicas do no work for its reads.
//!
//! After a compaction to revision `C`, etcd still serves the events of `C`. The group's horizon is
//! therefore `C - 1`, and always below its revision. They are equal only in a new keyspace and
//! during or after a load; the next command then skips one revision.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::access::KeySet;
use crate::codec::bounded::bounded_by;
use crate::{
    CompareOperator, Key, KeyRange, KeyValue, LeaseId, OperationResult, Revision,
    TRANSACTION_OPERATIONS_MAX, TransactionOutcome,
};

/// The largest value in the etcd keyspace, in bytes.
pub const ETCD_VALUE_BYTES_MAX: usize = 2 * 1024 * 1024;

/// The rejection message for a put that keeps the value or the lease of a missing key.
pub const KEY_NOT_FOUND: &str = "key not found";

/// The rejection message for [`EtcdCommand::RevokeWithin`].
pub const PERMISSION_DENIED: &str = "permission denied";

bounded_by!(steps_bound, TRANSACTION_OPERATIONS_MAX);

/// A write to the etcd keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EtcdCommand {
    /// Runs a transaction, and replies with a [`TxnOutcome`].
    Txn(#[serde(with = "steps_bound")] Vec<Step>),
    /// Drops the history before a revision, which must be above that of the last compaction.
    Compact(Revision),
    /// Revokes a lease, unless it has a key outside the set.
    RevokeWithin(LeaseId, KeySet),
}

impl EtcdCommand {
    /// Returns the steps of a transaction.
    pub fn steps(&self) -> &[Step] {
        match self {
            Self::Txn(steps) => steps,
            Self::Compact(_) | Self::RevokeWithin(..) => &[],
        }
    }

    /// Returns whether the command may delete a range, which can take seconds to apply.
    pub fn deletes_range(&self) -> bool {
        self.steps().iter().any(|step| matches!(step, Step::Delete(Keys::Range(_))))
    }

    /// Returns the bytes of keys and values that the command may store.
    pub fn stored_bytes(&self) -> usize {
        let stored = |step: &Step| match step {
            Step::Put { key, value, .. } => {
                key.as_bytes().len() + value.as_ref().map_or(0, Bytes::len)
            }
            _ => 0,
        };
        self.steps().iter().map(stored).sum()
    }
}

/// A step of a transaction. Nested branches are flattened into forward jumps, so neither decoding
/// nor applying recurses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// Skips steps unless all conditions hold. They see the state before the transaction.
    If {
        /// The conditions.
        #[serde(with = "steps_bound")]
        conditions: Vec<Condition>,
        /// How many steps to skip otherwise.
        skip: u32,
    },
    /// Skips this many steps.
    Skip(u32),
    /// Sets a key.
    Put {
        /// The key.
        key: Key,
        /// Its value; `None` keeps the current one.
        value: Option<Bytes>,
        /// Its lease, or [`LeaseId::UNCHOSEN`] for none; `None` keeps the current one.
        lease: Option<LeaseId>,
    },
    /// Deletes keys.
    Delete(Keys),
    /// Rejects the transaction unless the lease exists.
    CheckLease(LeaseId),
    /// Rejects the transaction unless the revision can be read.
    CheckRevision(Revision),
}

/// One key, or a range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Keys {
    /// One key, which needs no scan.
    One(Key),
    /// A range.
    Range(KeyRange),
}

impl Keys {
    /// Interprets etcd's `key` and `range_end`.
    pub fn new(key: &Bytes, range_end: &Bytes) -> Self {
        let range = |end: &Bytes| Self::Range(KeyRange::half_open(key.clone(), end.clone()));
        match &range_end[..] {
            // A key that is too long to be stored matches nothing.
            [] => Key::new(key.clone()).map_or_else(|_| range(key), Self::One),
            [0] => Self::Range(KeyRange::from_key(key.clone())),
            _ => range(range_end),
        }
    }

    /// Returns the same keys as a range.
    pub fn to_range(&self) -> KeyRange {
        match self {
            Self::One(key) => KeyRange::single(key),
            Self::Range(range) => range.clone(),
        }
    }
}

/// A comparison that must hold for every existing key. If none of the keys exists, it must hold for
/// an absent key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Condition {
    /// The keys.
    pub keys: Keys,
    /// How a key's property (left) relates to the operand (right).
    pub operator: CompareOperator,
    /// The property and the operand.
    pub operand: Operand,
}

/// The compared property with its operand. Unlike those of [`crate::CompareTarget`], numbers are
/// signed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operand {
    /// The version; 0 for an absent key.
    Version(i64),
    /// The revision of the creation; 0 for an absent key.
    Create(i64),
    /// The revision of the last change; 0 for an absent key.
    Mod(i64),
    /// The lease; 0 for none.
    Lease(i64),
    /// The value. An absent key fails every comparison.
    Value(Bytes),
}

impl Condition {
    /// Returns whether the condition holds for one key.
    pub fn holds(&self, entry: Option<&KeyValue>) -> bool {
        let (left, right) = match &self.operand {
            Operand::Version(right) => (entry.map(|it| it.version), right),
            Operand::Create(right) => (entry.map(|it| it.create_revision.get()), right),
            Operand::Mod(right) => (entry.map(|it| it.mod_revision.get()), right),
            Operand::Lease(right) => (entry.and_then(|it| Some(it.lease?.get())), right),
            Operand::Value(right) => {
                let holds = |it: &KeyValue| self.operator.holds(&it.value.as_bytes(), &&right[..]);
                return entry.is_some_and(holds);
            }
        };
        self.operator.holds(&left.unwrap_or(0).cast_signed(), right)
    }

    /// Returns whether the condition looks at values.
    pub fn needs_value(&self) -> bool {
        matches!(self.operand, Operand::Value(_))
    }
}

/// The result of [`EtcdCommand::Txn`]. It travels as a [`TransactionOutcome`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TxnOutcome {
    /// The revision that the transaction saw.
    pub before: Revision,
    /// The next revision if it changed anything, and otherwise the same.
    pub after: Revision,
    /// Whether the first [`Step::If`] held.
    pub succeeded: bool,
}

impl From<TxnOutcome> for TransactionOutcome {
    fn from(TxnOutcome { before, after, succeeded }: TxnOutcome) -> Self {
        let unchanged = (before == after).then_some(OperationResult::Deleted { count: 0 });
        Self { revision: after, succeeded, results: unchanged.into_iter().collect() }
    }
}

impl From<TransactionOutcome> for TxnOutcome {
    fn from(TransactionOutcome { revision, succeeded, results }: TransactionOutcome) -> Self {
        let before = Revision::new(revision.get().saturating_sub(results.is_empty().into()));
        Self { before, after: revision, succeeded }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Operation, VALUE_BYTES_MAX, Value, WriteCommand, codec};

    #[test]
    fn the_bytes_of_commands_are_pinned() {
        let key = Key::try_from("k").unwrap();
        let (operator, operand) = (CompareOperator::Less, Operand::Mod(-1));
        let conditions = vec![Condition { keys: Keys::One(key.clone()), operator, operand }];
        let txn = EtcdCommand::Txn(vec![
            Step::If { conditions, skip: 2 },
            Step::Put { key, value: Some("v".into()), lease: None },
            Step::Skip(3),
            Step::Delete(Keys::Range(KeyRange::all())),
            Step::CheckLease(LeaseId::new(7)),
            Step::CheckRevision(Revision::new(8)),
        ]);
        let bytes = codec::encode(&(txn, EtcdCommand::Compact(Revision::new(9)))).unwrap();
        let expected = "0006 000100016b02020102 02016b01017600 0103 03010000 0407 0508 0109";
        assert_eq!(data_encoding::HEXLOWER.encode(&bytes), expected.replace(' ', ""));
    }

    #[test]
    fn a_large_value_can_be_read_but_not_written_to_a_shard() {
        let (key, at) = (Key::try_from("k").unwrap(), Revision::ZERO);
        let value = Value::stored(vec![0; VALUE_BYTES_MAX + 1]).unwrap();
        let entry =
            KeyValue { key, value, version: 1, create_revision: at, mod_revision: at, lease: None };
        assert_eq!(codec::decode::<KeyValue>(&codec::encode(&entry).unwrap()).unwrap(), entry);
        let operations = vec![Operation::put(entry.key, entry.value)];
        codec::encode(&operations).unwrap_err();
        WriteCommand::Batch { operations }.into_transaction().unwrap_err();
    }
}
