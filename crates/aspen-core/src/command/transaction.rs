//! The transaction: the form in which every write is replicated.

use std::collections::{BTreeMap, BTreeSet};

use serde::ser::Error as _;
use serde::ser::SerializeStruct;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::codec::bounded;
use crate::errors::InvalidRequest;
use crate::{Compare, KeyRange, Operation, ReadConflict, ShardId};

/// How many compares, read conflicts and operations a transaction may have, together.
pub const TRANSACTION_OPERATIONS_MAX: usize = 10_000;

/// How many bytes of keys, values and ranges a transaction may carry. It leaves room for framing
/// below the message limit, so that every legal transaction fits one message.
pub const TRANSACTION_BYTES_MAX: usize = 8 * 1024 * 1024;

/// The maximum total number of keys that a transaction's [`Operation::DeleteRange`] steps may
/// remove. Every replica applies a transaction without interruption, so this bounds how long other
/// writes wait; delete larger ranges in several transactions. A transaction's reads have the same
/// limits as a scan page: [`crate::SCAN_RESULTS_MAX`] results and [`crate::SCAN_BYTES_MAX`] bytes
/// in total.
pub const DELETE_RANGE_KEYS_MAX: usize = 100_000;

const _: () = assert!(TRANSACTION_BYTES_MAX + 1024 * 1024 < crate::MESSAGE_BYTES_MAX);
const _: () = assert!(crate::VALUE_BYTES_MAX + crate::KEY_BYTES_MAX < TRANSACTION_BYTES_MAX);

/// A set of compares and read conflicts, with the operations to run if the compares hold and those
/// to run otherwise. It is applied atomically, at one revision.
///
/// Read conflicts are checked first, and any failure rejects the transaction
/// ([`crate::Rejection::Conflict`]). The compares then select the branch.
///
/// A transaction with more than [`TRANSACTION_OPERATIONS_MAX`] parts cannot be encoded or decoded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(try_from = "TransactionParts")]
pub struct Transaction {
    /// The conditions that must all hold for `success` to run. An empty list always holds.
    pub compares: Vec<Compare>,
    /// What was read and must be unchanged.
    pub read_conflicts: Vec<ReadConflict>,
    /// Run when every compare holds.
    pub success: Vec<Operation>,
    /// Run when a compare does not hold.
    pub failure: Vec<Operation>,
}

impl Transaction {
    /// Checks every limit of the transaction.
    ///
    /// # Errors
    /// Returns an error that names the exceeded limit.
    pub fn validate(&self) -> Result<(), InvalidRequest> {
        self.check_count()?;
        let bytes = self.len_bytes();
        InvalidRequest::check_limit("TRANSACTION_BYTES_MAX", TRANSACTION_BYTES_MAX, bytes)?;
        self.success.iter().chain(&self.failure).try_for_each(Operation::validate)
    }

    /// Checks the size of a transaction that is split into a part for each shard. A range counts
    /// once, as it does on one shard, although each of its shards gets a copy.
    ///
    /// # Errors
    /// Returns an error that names the exceeded limit.
    #[doc(hidden)]
    pub fn check_bytes_of_parts(parts: &BTreeMap<ShardId, Self>) -> Result<(), InvalidRequest> {
        let mut bytes: usize = parts.values().map(Self::len_bytes).sum();
        if bytes > TRANSACTION_BYTES_MAX {
            let mut seen = BTreeSet::new();
            for copy in parts.values().flat_map(Self::ranges).filter(|range| !seen.insert(*range)) {
                bytes -= copy.len_bytes();
            }
        }
        InvalidRequest::check_limit("TRANSACTION_BYTES_MAX", TRANSACTION_BYTES_MAX, bytes)
    }

    /// Returns the ranges that its read conflicts and its first branch name.
    fn ranges(&self) -> impl Iterator<Item = &KeyRange> {
        let read = self.read_conflicts.iter().filter_map(|conflict| match conflict {
            ReadConflict::Range { range, .. } => Some(range),
            ReadConflict::Key { .. } => None,
        });
        read.chain(self.success.iter().filter_map(|operation| match operation {
            Operation::DeleteRange { range } | Operation::Scan { range, .. } => Some(range),
            _ => None,
        }))
    }

    fn check_count(&self) -> Result<(), InvalidRequest> {
        let (limit, name) = (TRANSACTION_OPERATIONS_MAX, "TRANSACTION_OPERATIONS_MAX");
        let conditions = self.compares.len() + self.read_conflicts.len();
        let count = conditions + self.success.len() + self.failure.len();
        InvalidRequest::check_limit(name, limit, count)
    }

    /// Returns the total size of the keys, values and ranges, which counts against the size limit.
    pub fn len_bytes(&self) -> usize {
        let compares: usize = self.compares.iter().map(compare_len_bytes).sum();
        let conflicts: usize = self.read_conflicts.iter().map(conflict_len_bytes).sum();
        let operations: usize =
            self.success.iter().chain(&self.failure).map(Operation::len_bytes).sum();
        compares + conflicts + operations
    }
}

/// A transaction during decoding, when only the length of each part alone has been checked.
#[derive(Deserialize)]
struct TransactionParts {
    #[serde(deserialize_with = "bounded_parts")]
    compares: Vec<Compare>,
    #[serde(deserialize_with = "bounded_parts")]
    read_conflicts: Vec<ReadConflict>,
    #[serde(deserialize_with = "bounded_parts")]
    success: Vec<Operation>,
    #[serde(deserialize_with = "bounded_parts")]
    failure: Vec<Operation>,
}

fn bounded_parts<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    decoder: D,
) -> Result<Vec<T>, D::Error> {
    bounded::deserialize(decoder, "TRANSACTION_OPERATIONS_MAX", TRANSACTION_OPERATIONS_MAX)
}

impl TryFrom<TransactionParts> for Transaction {
    type Error = InvalidRequest;

    fn try_from(parts: TransactionParts) -> Result<Self, InvalidRequest> {
        let TransactionParts { compares, read_conflicts, success, failure } = parts;
        let transaction = Self { compares, read_conflicts, success, failure };
        transaction.check_count()?;
        Ok(transaction)
    }
}

impl Serialize for Transaction {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.check_count().map_err(S::Error::custom)?;
        let mut parts = serializer.serialize_struct("Transaction", 4)?;
        parts.serialize_field("compares", &self.compares)?;
        parts.serialize_field("read_conflicts", &self.read_conflicts)?;
        parts.serialize_field("success", &self.success)?;
        parts.serialize_field("failure", &self.failure)?;
        parts.end()
    }
}

fn compare_len_bytes(compare: &Compare) -> usize {
    let operand = match &compare.target {
        crate::CompareTarget::Value(value) => value.len(),
        _ => 8,
    };
    compare.key.as_bytes().len() + operand
}

fn conflict_len_bytes(conflict: &ReadConflict) -> usize {
    match conflict {
        ReadConflict::Key { key, .. } => key.as_bytes().len(),
        ReadConflict::Range { range, .. } => range.len_bytes(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Key, Value};

    #[test]
    fn too_many_operations_name_the_limit() {
        let key = Key::try_from("k").unwrap();
        let delete = Operation::Delete { key };
        let transaction = Transaction {
            success: vec![delete; TRANSACTION_OPERATIONS_MAX + 1],
            ..Transaction::default()
        };
        let error = transaction.validate().unwrap_err().to_string();
        assert!(error.contains("TRANSACTION_OPERATIONS_MAX"), "{error}");
    }

    #[test]
    fn too_many_bytes_name_the_limit() {
        let put = Operation::put(
            Key::try_from("k").unwrap(),
            Value::new(vec![0; crate::VALUE_BYTES_MAX]).unwrap(),
        );
        let transaction = Transaction { success: vec![put; 9], ..Transaction::default() };
        let error = transaction.validate().unwrap_err().to_string();
        assert!(error.contains("TRANSACTION_BYTES_MAX"), "{error}");
    }
}
