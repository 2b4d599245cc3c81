//! Requests that show and finish a rolling upgrade.

use serde::{Deserialize, Serialize};

use super::{BatchClass, Request, RequestId, RequestSpec};
use crate::capability::Capabilities;
use crate::{GroupId, NodeId, Rights};

/// Asks one node for its version and capabilities.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetBuildInfo;

impl Request for GetBuildInfo {
    type Response = BuildInfo;
    const SPEC: RequestSpec = RequestSpec {
        id: RequestId(1),
        label: "build_info",
        rights: Rights::Read,
        batch: BatchClass::Local,
        capability: None,
    };

    fn leader_of(&self) -> Option<GroupId> {
        None
    }
}

/// The binary that a node runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BuildInfo {
    /// The version, such as `0.1.2`.
    pub version: String,
    /// The abbreviated commit hash, if it was known at build time.
    pub commit: Option<String>,
    /// The capabilities that it supports.
    pub capabilities: Capabilities,
}

/// Asks for the progress of a rolling upgrade. It needs no quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetUpgradeStatus;

impl Request for GetUpgradeStatus {
    type Response = UpgradeStatus;
    const SPEC: RequestSpec = RequestSpec {
        id: RequestId(2),
        label: "upgrade_status",
        rights: Rights::Read,
        batch: BatchClass::Alone,
        capability: None,
    };

    fn leader_of(&self) -> Option<GroupId> {
        None
    }
}

/// The progress of a rolling upgrade.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpgradeStatus {
    /// The capabilities that the cluster uses.
    pub enabled: Capabilities,
    /// The capabilities that some member supports and that finishing the upgrade will enable.
    pub pending: Capabilities,
    /// Every member, learners included, by id.
    pub members: Vec<MemberBuild>,
    /// The members that keep the upgrade from finishing, one sentence each.
    pub waiting_for: Vec<String>,
    /// When the cluster finishes the upgrade automatically, in Unix milliseconds. `None` while a
    /// member is not upgraded, or if that is turned off.
    pub finishes_at_ms: Option<u64>,
    /// Whether a finish has begun but not completed. Some nodes may already refuse a downgrade.
    pub is_finishing: bool,
}

impl UpgradeStatus {
    /// Returns whether everything that any member supports is enabled.
    pub fn is_finished(&self) -> bool {
        self.pending.is_empty()
    }
}

/// One member in an [`UpgradeStatus`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberBuild {
    /// The node.
    pub node: NodeId,
    /// Whether it responded.
    pub is_online: bool,
    /// What it runs, or what it last recorded if it is offline. `None` for versions before 0.1.2.
    pub build: Option<BuildInfo>,
}

/// Enables the pending capabilities. Nodes cannot be downgraded afterwards.
///
/// It is refused unless every member responds and supports all of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinishUpgrade;

impl Request for FinishUpgrade {
    /// The capabilities that are enabled now.
    type Response = Capabilities;
    const SPEC: RequestSpec = RequestSpec {
        id: RequestId(3),
        label: "finish_upgrade",
        rights: Rights::Admin,
        batch: BatchClass::Alone,
        capability: None,
    };

    fn leader_of(&self) -> Option<GroupId> {
        Some(GroupId::META)
    }
}

/// Makes one node's data directory require these capabilities, so that versions without them refuse
/// it. [`FinishUpgrade`] sends it to every member before it enables them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequireCapabilities {
    /// The capabilities, all of which the node must support.
    pub capabilities: Capabilities,
}

impl Request for RequireCapabilities {
    type Response = ();
    const SPEC: RequestSpec = RequestSpec {
        id: RequestId(4),
        label: "require_capabilities",
        rights: Rights::Admin,
        batch: BatchClass::Read,
        capability: None,
    };

    fn leader_of(&self) -> Option<GroupId> {
        None
    }
}
