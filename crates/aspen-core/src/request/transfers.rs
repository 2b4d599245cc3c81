//! The progress of repairs and backups.

use serde::{Deserialize, Serialize};

use crate::{GroupId, NodeId};

/// Asks every node what it is copying. Nodes that do not respond are left out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetTransfers;

/// What one node is copying.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeTransfers {
    /// The node.
    pub node: NodeId,
    /// The size so far of the full backup that its backup job is writing.
    pub backup_bytes: Option<u64>,
    /// The snapshot that it is downloading or installing for a damaged replica.
    pub repair: Option<RepairProgress>,
}

/// The download of a snapshot that replaces a damaged replica's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepairProgress {
    /// The replica's group.
    pub group: GroupId,
    /// The bytes that have arrived.
    pub received_bytes: u64,
    /// The snapshot's size.
    pub total_bytes: u64,
}
