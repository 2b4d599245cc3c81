//! Requests that show and finish a rolling upgrade.

use serde::{Deserialize, Serialize};

use crate::NodeId;
use crate::capability::Capabilities;

/// Asks one node for its version and capabilities.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetBuildInfo;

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
    /// What it runs, or what it last recorded if it is offline. `None` if that is unknown.
    pub build: Option<BuildInfo>,
}

/// Enables the pending capabilities, and responds with all that are enabled. Nodes cannot be
/// downgraded afterwards.
///
/// It is refused unless every member responds and supports all of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinishUpgrade;

/// Makes one node's data directory require these capabilities, so that versions without them refuse
/// it. [`FinishUpgrade`] sends it to every member before it enables them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequireCapabilities {
    /// The capabilities, all of which the node must support.
    pub capabilities: Capabilities,
}
