//! The state of a key: its value and its counters.

use serde::{Deserialize, Serialize};

use crate::{Key, LeaseId, Revision, Value};

/// A key's current or past state, with etcd's three counters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyValue {
    /// The key.
    pub key: Key,
    /// The value; empty in a keys-only scan.
    #[serde(with = "crate::kv::key::stored_value")]
    pub value: Value,
    /// Starts at 1 when the key is created and increases with each change. It restarts at 1 after a
    /// delete.
    pub version: u64,
    /// The revision at which the key was last created.
    pub create_revision: Revision,
    /// The revision of the last change. Optimistic checks compare this, never `version`.
    pub mod_revision: Revision,
    /// The lease that the key is attached to. The key is deleted when the lease ends.
    pub lease: Option<LeaseId>,
}

impl KeyValue {
    /// Returns the combined size of the key and value, which counts against page and transaction
    /// limits.
    pub fn len_bytes(&self) -> usize {
        self.key.as_bytes().len() + self.value.len()
    }
}
