//! The rows of a state snapshot.
//!
//! A row is an encoded [`SnapshotRow`]. All `Current` rows come first, in the order of keys; then
//! all `Undo` rows, in the order of revision and key; then all `Session` rows; then all `Lease`,
//! `Pin`, `Pinned` and `Transaction` rows and one `AbortFloor`; and, since format 5, all `Part`
//! rows and one `PartsFloor`.
//!
//! History above the horizon is part of the replicated state (it decides whether a range conflict
//! can be checked), so a snapshot carries it: a replica that installs one can answer for the same
//! revisions, pinned ones included.

use aspen_core::{ClientId, LeaseId, Revision, TransactionId, TransactionPart, Value, codec};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::state::sqlite::disk::key_state::StoredVersion;
use crate::state::{Live, StateError, Version};

/// One row of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum SnapshotRow {
    /// A key's newest version, a deletion included.
    Current { key: Bytes, state: RowState },
    /// What a key was before `revision` changed it; nothing for absent.
    Undo { revision: Revision, key: Bytes, deletes: bool, before: Option<RowState> },
    /// An encoded session.
    Session { client: ClientId, session: Bytes },
    /// A lease: which grant made it, and its TTL.
    Lease { lease: LeaseId, grant: u64, ttl_ms: u64 },
    /// A revision that is pinned, and the lease that holds it.
    Pin { revision: Revision, lease: LeaseId },
    /// What a key was before `revision`, not above the horizon, changed it, for the pins between.
    Pinned { revision: Revision, key: Bytes, state: RowState },
    /// The encoded record of a transaction over several shards.
    Transaction { id: TransactionId, state: Bytes },
    /// The floor of aborted transactions.
    AbortFloor { floor_ms: u64 },
    /// What was applied of a transaction over several shards.
    Part(TransactionPart),
    /// The floor of the list of parts.
    PartsFloor(Revision),
}

/// A key's state; `version` 0 is a deletion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RowState {
    mod_revision: Revision,
    create_revision: Revision,
    version: u64,
    lease: Option<LeaseId>,
    value: Bytes,
}

impl RowState {
    pub(crate) fn new(state: &StoredVersion, value: Bytes) -> Self {
        Self {
            mod_revision: state.mod_revision,
            create_revision: state.create_revision,
            version: state.version,
            lease: state.lease,
            value,
        }
    }

    pub(crate) fn mod_revision(&self) -> Revision {
        self.mod_revision
    }

    pub(crate) fn into_version(self) -> Result<Version, StateError> {
        let live = match self.version {
            0 => None,
            version => Some(Live {
                value: Value::stored(self.value).map_err(|error| malformed(&error.to_string()))?,
                version,
                create_revision: self.create_revision,
                lease: self.lease,
            }),
        };
        Ok(Version { mod_revision: self.mod_revision, live })
    }
}

impl SnapshotRow {
    pub(crate) fn encode(&self) -> Result<Bytes, StateError> {
        codec::encode(self).map_err(|error| StateError::Io(error.to_string()))
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, StateError> {
        codec::decode(bytes).map_err(|error| malformed(&error.to_string()))
    }

    /// The table of the row; snapshots hold them in this order.
    pub(crate) fn section(&self) -> u8 {
        match self {
            Self::Current { .. } => 0,
            Self::Undo { .. } => 1,
            Self::Session { .. } => 2,
            Self::Lease { .. } => 3,
            Self::Pin { .. } => 4,
            Self::Pinned { .. } => 5,
            Self::Transaction { .. } => 6,
            Self::AbortFloor { .. } => 7,
            Self::Part(_) => 8,
            Self::PartsFloor(_) => 9,
        }
    }
}

pub(crate) fn malformed(what: &str) -> StateError {
    StateError::Corrupt(format!("snapshot row: {what}"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use aspen_core::ShardId;

    use super::*;

    #[test]
    fn the_bytes_of_every_row_are_pinned() {
        let (revision, lease, key) = (Revision::new(3), LeaseId::new(4), Bytes::from_static(b"k"));
        let state = RowState {
            mod_revision: Revision::new(2),
            create_revision: Revision::new(1),
            version: 5,
            lease: Some(lease),
            value: Bytes::from_static(b"v"),
        };
        let id = TransactionId { begun_ms: 6, nonce: [7; 16] };
        let (bytes, before) = (Bytes::from_static(b"s"), Some(state.clone()));
        let rows = [
            SnapshotRow::Current { key: key.clone(), state: state.clone() },
            SnapshotRow::Undo { revision, key: key.clone(), deletes: true, before },
            SnapshotRow::Session { client: ClientId::new([8; 16]), session: bytes.clone() },
            SnapshotRow::Lease { lease, grant: 9, ttl_ms: 10 },
            SnapshotRow::Pin { revision, lease },
            SnapshotRow::Pinned { revision, key, state },
            SnapshotRow::Transaction { id, state: bytes },
            SnapshotRow::AbortFloor { floor_ms: 11 },
            SnapshotRow::Part(TransactionPart {
                revision,
                transaction: id,
                deciding_shard: ShardId::new(12),
                participants: vec![ShardId::new(13)],
                has_changes: true,
            }),
            SnapshotRow::PartsFloor(revision),
        ];
        let expected = [
            "00 016b 02 01 05 0104 0176",
            "01 03 016b 01 01 02 01 05 0104 0176",
            "02 08080808080808080808080808080808 0173",
            "03 04 09 0a",
            "04 03 04",
            "05 03 016b 02 01 05 0104 0176",
            "06 06 07070707070707070707070707070707 0173",
            "07 0b",
            "08 03 06 07070707070707070707070707070707 0c 010d 01",
            "09 03",
        ];
        let hex = |row: &SnapshotRow| -> String {
            row.encode().unwrap().iter().map(|byte| format!("{byte:02x}")).collect()
        };
        assert_eq!(rows.each_ref().map(hex), expected.map(|it| it.replace(' ', "")));
    }
}
