//! The operations of a transaction, and their results.

use serde::{Deserialize, Serialize};

use crate::codec::bounded::bounded_by;
use crate::{
    AtomicOperation, InvalidRequest, Key, KeyRange, KeyValue, LeaseId, Revision, SCAN_RESULTS_MAX,
    StampPosition, Value,
};

bounded_by!(entries_bound, SCAN_RESULTS_MAX as usize);

/// One step of a transaction. Steps run in order and see the steps before them.
///
/// A transaction is one change of each key it touches: putting a key twice raises its version once.
/// A put after a delete in the same transaction creates the key again; a delete of a key that the
/// transaction created leaves no trace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// Sets a key.
    Put {
        /// The key.
        key: Key,
        /// Its new value.
        value: Value,
        /// The lease to attach it to; `None` detaches.
        lease: Option<LeaseId>,
    },
    /// Removes a key; nothing happens when it is absent.
    Delete {
        /// The key.
        key: Key,
    },
    /// Removes every key of a range.
    DeleteRange {
        /// The range.
        range: KeyRange,
    },
    /// Reads a key, including the effects of earlier steps.
    Get {
        /// The key.
        key: Key,
    },
    /// Reads the first `limit` keys of a range, including the effects of earlier steps.
    Scan {
        /// The range.
        range: KeyRange,
        /// At most this many results, at most [`SCAN_RESULTS_MAX`].
        limit: u32,
    },
    /// Computes a key's new value from its current one. It is a put that keeps the key's lease, or
    /// a delete for [`AtomicOperation::CompareAndClear`], and has the result of one.
    Atomic {
        /// The key.
        key: Key,
        /// The operation on its value.
        operation: AtomicOperation,
    },
    /// Sets a key, with the [`crate::Versionstamp`] of this transaction in the key or the value.
    PutVersionstamped {
        /// The key, which may contain the placeholder.
        key: Key,
        /// Its new value, which may contain the placeholder.
        value: Value,
        /// Where the placeholder is.
        position: StampPosition,
        /// The lease to attach it to; `None` detaches.
        lease: Option<LeaseId>,
    },
    /// Sets a key that expires unless it is changed first. The key gets a private lease, which ends
    /// with the key's next change.
    PutTtl {
        /// The key.
        key: Key,
        /// Its new value.
        value: Value,
        /// How long it lives, in milliseconds, within [`crate::LEASE_TTL_MS_MIN`] and
        /// [`crate::LEASE_TTL_MS_MAX`], or the result of [`crate::expiry::Expiry::ttl_ms`].
        ttl_ms: u64,
    },
}

impl Operation {
    /// A put without a lease.
    pub fn put(key: Key, value: Value) -> Self {
        Self::Put { key, value, lease: None }
    }

    /// Checks the step's own limits.
    ///
    /// # Errors
    /// Names what is wrong.
    pub(super) fn validate(&self) -> Result<(), InvalidRequest> {
        if let Self::Put { value, .. }
        | Self::PutTtl { value, .. }
        | Self::PutVersionstamped { value, .. } = self
        {
            value.check_native()?;
        }
        match self {
            Self::Scan { limit, .. } => {
                InvalidRequest::check_limit("SCAN_RESULTS_MAX", SCAN_RESULTS_MAX, *limit)
            }
            Self::Put { lease: Some(lease), .. } => lease.validate(),
            Self::PutVersionstamped { key, value, position, lease } => {
                position.validate(key, value)?;
                lease.map_or(Ok(()), |lease| lease.validate())
            }
            Self::PutTtl { ttl_ms, .. } => crate::expiry::KeyTtl::validate(*ttl_ms),
            _ => Ok(()),
        }
    }

    /// Whether the operation can make the stored data grow.
    pub fn stores(&self) -> bool {
        match self {
            Self::Put { .. } | Self::PutVersionstamped { .. } | Self::PutTtl { .. } => true,
            Self::Atomic { operation, .. } => {
                !matches!(operation, AtomicOperation::CompareAndClear(_))
            }
            Self::Delete { .. } | Self::DeleteRange { .. } => false,
            Self::Get { .. } | Self::Scan { .. } => false,
        }
    }

    /// Returns the number of bytes that count against the transaction size limit.
    pub fn len_bytes(&self) -> usize {
        match self {
            Self::Put { key, value, .. }
            | Self::PutVersionstamped { key, value, .. }
            | Self::PutTtl { key, value, .. } => key.as_bytes().len() + value.len(),
            Self::Atomic { key, operation } => key.as_bytes().len() + operation.operand().len(),
            Self::Delete { key } | Self::Get { key } => key.as_bytes().len(),
            Self::DeleteRange { range } | Self::Scan { range, .. } => range.len_bytes(),
        }
    }
}

/// The result of one [`Operation`], in the same position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OperationResult {
    /// The key was set.
    Put {
        /// Its new version.
        version: u64,
        /// The revision at which it was created.
        create_revision: Revision,
    },
    /// Keys were removed.
    Deleted {
        /// How many existed.
        count: u64,
    },
    /// The key's state.
    Get(Option<KeyValue>),
    /// The range's first keys.
    Scan {
        /// In key order, at most [`SCAN_RESULTS_MAX`].
        #[serde(with = "entries_bound")]
        entries: Vec<KeyValue>,
        /// Whether the range holds more.
        more: bool,
    },
}

impl OperationResult {
    /// Hides the revision that the transaction would have if it were applied at once, and the
    /// private leases that are named after it: neither is known before the transaction finishes.
    pub fn hide_revision(&mut self, revision: Revision) {
        let hide = |entry: &mut KeyValue| {
            if entry.mod_revision == revision {
                entry.mod_revision = Revision::OF_SEVERAL_SHARDS;
                entry.lease = entry.lease.filter(|lease| !lease.is_private());
            }
            if entry.create_revision == revision {
                entry.create_revision = Revision::OF_SEVERAL_SHARDS;
            }
        };
        match self {
            Self::Put { create_revision, .. } if *create_revision == revision => {
                *create_revision = Revision::OF_SEVERAL_SHARDS;
            }
            Self::Get(found) => found.iter_mut().for_each(hide),
            Self::Scan { entries, .. } => entries.iter_mut().for_each(hide),
            Self::Put { .. } | Self::Deleted { .. } => {}
        }
    }
}

/// The range of the keys that a put can have whose versionstamp is in the key.
pub(super) fn stamped_range(key: &Key, position: StampPosition) -> Option<KeyRange> {
    match position {
        StampPosition::Value(_) => None,
        StampPosition::Key(offset) => {
            let prefix = key.as_bytes().len().min(offset as usize);
            Some(KeyRange::prefix(key.clone().into_bytes().slice(..prefix)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn atomic(kind: fn(Value) -> AtomicOperation) -> Operation {
        let (key, operand) = (Key::try_from("key").unwrap(), Value::try_from("operand").unwrap());
        Operation::Atomic { key, operation: kind(operand) }
    }

    #[test]
    fn what_can_leave_more_behind_stores() {
        let (key, value) = (Key::try_from("key").unwrap(), Value::try_from("value").unwrap());
        let position = StampPosition::Value(0);
        let (lease, range) = (None, KeyRange::all());
        for (operation, stores, len_bytes) in [
            (Operation::put(key.clone(), value.clone()), true, 8),
            (Operation::PutVersionstamped { key: key.clone(), value, position, lease }, true, 8),
            (atomic(AtomicOperation::AppendIfFits), true, 10),
            (atomic(AtomicOperation::CompareAndClear), false, 10),
            (Operation::Delete { key: key.clone() }, false, 3),
            (Operation::Get { key }, false, 3),
            (Operation::DeleteRange { range: range.clone() }, false, 0),
            (Operation::Scan { range, limit: 1 }, false, 0),
        ] {
            assert_eq!((operation.stores(), operation.len_bytes()), (stores, len_bytes));
        }
    }
}
