//! Requests about sick nodes, their successors, and clocks.

use serde::{Deserialize, Serialize};

use crate::GroupId;

/// Asks any node for the leader that it hears from, and that leader's term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetLeader {
    /// The group.
    pub group: GroupId,
}

/// Asks a node for its wall clock, in Unix milliseconds.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetTime;

/// Asks every node what is wrong with it. Nodes that do not respond are left out. No node
/// waits for its disk to answer this.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetAilments;

/// Something that is wrong with a running node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Ailment {
    /// One of the constants of this type. Later versions may add others.
    pub cause: String,
    /// Whether the node cannot serve. Otherwise this is a warning.
    pub is_severe: bool,
    /// A description for operators.
    pub detail: String,
}

impl Ailment {
    /// A write to the Raft log does not complete.
    pub const LOG_STALLED: &str = "log_stalled";
    /// Committed entries are not being applied, for example because a flush hangs.
    pub const APPLY_STALLED: &str = "apply_stalled";
    /// A read from the disk does not complete.
    pub const READ_STALLED: &str = "read_stalled";
    /// Flushes or checkpoints of a state end in errors.
    pub const FLUSH_FAILING: &str = "flush_failing";
    /// Every sync has been slow for some time.
    pub const SLOW_DISK: &str = "slow_disk";
    /// The process has not been getting the CPU in time.
    pub const STARVED: &str = "starved";
    /// The disk is too full for puts.
    pub const DISK_FULL: &str = "disk_full";
    /// Writes are being slowed to the rate that storage or a follower can absorb.
    pub const WRITES_SLOWED: &str = "writes_slowed";
    /// A replica is applying entries that were committed seconds ago.
    pub const APPLY_LAG: &str = "apply_lag";
    /// A certificate of the etcd gateway is not valid, or expires soon.
    pub const CERTIFICATE: &str = "certificate";
    /// A table with a fixed limit, such as that of leases, is nearly full.
    pub const TABLE_FILLING: &str = "table_filling";
    /// A replica needs a snapshot, for which its disk has no room.
    pub const SNAPSHOT_BLOCKED: &str = "snapshot_blocked";
    /// Another process runs, or has just tried to run, with the identity of a node.
    pub const COPIED_NODE: &str = "copied_node";

    /// Creates an ailment.
    pub fn new(cause: &str, is_severe: bool, detail: String) -> Self {
        Self { cause: cause.to_owned(), is_severe, detail }
    }
}
