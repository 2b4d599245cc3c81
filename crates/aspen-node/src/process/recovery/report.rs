//! Report on a node that is to be recovered.

use aspen_core::{ClusterId, GroupId, LogIndex, NodeId, Revision, Term};

/// What a node holds of its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveryReport {
    /// The node.
    pub node: NodeId,
    /// The cluster that it leaves.
    pub cluster: ClusterId,
    /// Whether an earlier recovery was interrupted and will be completed.
    pub is_begun: bool,
    /// The other nodes of the cluster.
    pub other_nodes: Vec<NodeId>,
    /// The meta group, then every shard.
    pub groups: Vec<GroupReport>,
}

/// What a node holds of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupReport {
    /// The group.
    pub group: GroupId,
    /// Term and index of the last entry in the node's log; `None` when it holds nothing, so that
    /// the group's keys are lost.
    pub last_log: Option<(Term, LogIndex)>,
    /// When the last entry with proposals was proposed, by its leader's clock, in Unix
    /// milliseconds; 0 when there was none.
    pub last_write_ms: u64,
    /// The leader of the last term that the node knows, which may be the node itself; `None` when
    /// it knew none.
    pub leader: Option<NodeId>,
    /// Whether the cluster had moved the replica to other nodes, so that it may be old.
    pub was_moved: bool,
}

/// A shard of which a node has only a part or nothing, and where its keys come from.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FillReport {
    /// The shard's group.
    pub group: GroupId,
    /// The complete shards from before a resize that it is filled from. These lack all changes
    /// since that resize.
    pub sources: Vec<GroupId>,
    /// Whether the sources cover every key of the shard. Otherwise keys may be lost.
    pub has_all_keys: bool,
}

/// The result of a recovery.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecoveryOutcome {
    /// The new cluster.
    pub cluster: ClusterId,
    /// The revision at which every shard continues.
    pub revision: Revision,
    /// How many filled keys lost their lease or TTL, because their shard would have had too many
    /// leases, or a lease too many keys.
    pub keys_without_lease: u64,
    /// Whether an unfinished restore still keeps shards closed to writes.
    pub is_being_restored: bool,
}

impl RecoveryOutcome {
    pub(super) fn new(cluster: ClusterId) -> Self {
        Self { cluster, revision: Revision::ZERO, keys_without_lease: 0, is_being_restored: false }
    }
}
