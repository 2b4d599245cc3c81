//! Requests that backups and restores need.

use serde::{Deserialize, Serialize};

use crate::codec::bounded::bounded_by;
use crate::{GroupId, KEEP_ALIVE_LEASES_MAX, LeaseId, NodeId, Revision};

bounded_by!(leases_bound, KEEP_ALIVE_LEASES_MAX);

/// Asks for the groups that are closed to writes by a running or interrupted restore. Groups
/// without a reachable leader are left out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetRestoringGroups;

/// Asks for the TTLs of leases in milliseconds, also of those that have ended. It needs no leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetGrantedTtls {
    /// The group.
    pub group: GroupId,
    /// At most [`KEEP_ALIVE_LEASES_MAX`] leases.
    #[serde(with = "leases_bound")]
    pub leases: Vec<LeaseId>,
    /// Only replicas that have reached this revision are consulted.
    pub revision: Revision,
}

/// Asks a group's leader for [`crate::Leases::aged_ttls`], also while the shard is closed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetAgedTtls {
    /// The group.
    pub group: GroupId,
    /// At most [`KEEP_ALIVE_LEASES_MAX`] leases.
    #[serde(with = "leases_bound")]
    pub leases: Vec<LeaseId>,
}

/// Asks for the state of the cluster's backup job; `None` if no reachable node has a destination.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetBackupJob;

/// The state of the cluster's backup job, as its node last reported it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupJob {
    /// The node that runs it.
    pub node: NodeId,
    /// The directory or URL of this cluster's backups.
    pub destination: String,
    /// The latest restorable point, in Unix milliseconds.
    pub restorable_ms: Option<u64>,
    /// The time after which the next restorable point is overdue, in Unix milliseconds.
    pub overdue_ms: u64,
    /// The last error since the latest restorable point.
    pub problem: Option<String>,
}
