//! Requests that backups and restores need.

use serde::{Deserialize, Serialize};

use super::{BatchClass, Request, RequestId, RequestSpec};
use crate::codec::bounded::bounded_by;
use crate::{GroupId, KEEP_ALIVE_LEASES_MAX, LeaseId, NodeId, Revision, Rights, };

bounded_by!(leases_bound, KEEP_ALIVE_LEASES_MAX);

/// Asks for the groups that are closed to writes by a running or interrupted restore. Groups
/// without a reachable leader are left out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetRestoringGroups;

impl Request for GetRestoringGroups {
    type Response = Vec<GroupId>;
    const SPEC: RequestSpec = RequestSpec {
        id: RequestId(8),
        label: "restoring_groups",
        rights: Rights::Read,
        batch: BatchClass::Alone,
        capability: None,
    };

    fn leader_of(&self) -> Option<GroupId> {
        None
    }
}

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

impl Request for GetGrantedTtls {
    type Response = Vec<Option<u64>>;
    const SPEC: RequestSpec = RequestSpec {
        id: RequestId(9),
        label: "granted_ttls",
        rights: Rights::Read,
        batch: BatchClass::Alone,
        capability: None,
    };

    fn leader_of(&self) -> Option<GroupId> {
        Some(self.group)
    }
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

impl Request for GetAgedTtls {
    type Response = Vec<Option<u64>>;
    const SPEC: RequestSpec = RequestSpec {
        id: RequestId(41),
        label: "aged_ttls",
        rights: Rights::Read,
        batch: BatchClass::Alone,
        capability: None,
    };

    fn leader_of(&self) -> Option<GroupId> {
        Some(self.group)
    }
}

/// Asks for the state of the cluster's backup job; `None` if no reachable node has a destination.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetBackupJob;

impl Request for GetBackupJob {
    type Response = Option<BackupJob>;
    const SPEC: RequestSpec = RequestSpec {
        id: RequestId(32),
        label: "backup_job",
        rights: Rights::Read,
        batch: BatchClass::Alone,
        capability: None,
    };

    fn leader_of(&self) -> Option<GroupId> {
        None
    }
}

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
