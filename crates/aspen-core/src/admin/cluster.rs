//! Status and membership records of a cluster's nodes, groups and shards.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::codec::bounded::bounded_by;
use crate::{
    ClusterId, EndpointKey, ErrorKind, GroupId, LogIndex, NodeId, NotLeader, Revision, ShardId,
    Term,
};

/// The maximum number of addresses per node. It exceeds any machine's number of interfaces, yet
/// keeps the records of many nodes small.
pub const NODE_ADDRESSES_MAX: usize = 1024;

bounded_by!(addresses_bound, NODE_ADDRESSES_MAX);
bounded_by!(placement_bound, PLACEMENT_LINES_MAX);

/// The identity and the addresses of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRecord {
    /// Its id, never reused.
    pub id: NodeId,
    /// Its public key.
    pub endpoint: EndpointKey,
    /// Its socket addresses (`ip:port`), its host names (`host:port`) and the URL of its relay
    /// server, if it has one; at most [`NODE_ADDRESSES_MAX`].
    #[serde(with = "addresses_bound")]
    pub addresses: Vec<String>,
}

/// Whether a node is responding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeState {
    /// It responded to the reporting node recently.
    Online,
    /// It has not responded recently.
    Offline,
}

/// A replica's role in its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupRole {
    /// Orders writes.
    Leader,
    /// Votes and follows.
    Follower,
    /// Seeks votes.
    Candidate,
    /// Follows without a vote.
    Learner,
    /// Stopping or failed.
    Stopped,
}

/// A replica's view of its group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupMetrics {
    /// The group.
    pub group: GroupId,
    /// The replica that reports.
    pub node: NodeId,
    /// Its role.
    pub role: GroupRole,
    /// Its term.
    pub term: Term,
    /// The leader it follows.
    pub leader: Option<NodeId>,
    /// The last entry of its log.
    pub last_log: Option<LogIndex>,
    /// The last entry it knows to be committed.
    pub committed: Option<LogIndex>,
    /// The last entry it has applied.
    pub applied: Option<LogIndex>,
    /// The last entry that its latest snapshot covers.
    pub snapshot: Option<LogIndex>,
    /// The last entry purged from its log.
    pub purged: Option<LogIndex>,
    /// The revision of its state machine.
    pub revision: Revision,
    /// The voters.
    pub voters: Vec<NodeId>,
    /// The members without a vote.
    pub learners: Vec<NodeId>,
    /// On the leader: the replication progress of every other member.
    pub replication: BTreeMap<NodeId, ReplicationProgress>,
}

/// A follower's replication progress, as its leader knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicationProgress {
    /// The last entry known to be on the follower.
    pub matched: Option<LogIndex>,
    /// Entries that it lacks.
    pub lag_entries: u64,
}

/// A node in a cluster's status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    /// Id, key and addresses.
    pub record: NodeRecord,
    /// Whether it answers.
    pub state: NodeState,
    /// The version of its binary, if it responded.
    pub version: Option<String>,
    /// The usage of the disk that holds its data directory, in percent, if it responded.
    pub disk_used_percent: Option<u8>,
    /// Its zone, as placement knows it: nodes of one zone are likely to fail together.
    pub zone: Option<String>,
}

/// A group in a cluster's status, as its leader reports it (else as the reporting node knows it).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupStatus {
    /// The report.
    pub metrics: GroupMetrics,
}

/// The group and the replicas of one shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardStatus {
    /// The shard.
    pub shard: ShardId,
    /// The group that replicates it.
    pub group: GroupId,
    /// The nodes that are to hold a replica, ascending.
    pub replicas: Vec<NodeId>,
    /// Whether it already owns keys.
    pub is_active: bool,
}

/// The placement of every shard, as far as a node knows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardMap {
    /// The version of the topology; it goes up with every change.
    pub epoch: u64,
    /// The shards, in order.
    pub shards: Vec<ShardStatus>,
}

/// The maximum number of lines in each list of a [`PlacementStatus`]; the last line says how many
/// were omitted. It is enough for every shard of a typical cluster, and fits in one response.
pub const PLACEMENT_LINES_MAX: usize = 64;

/// The state of replica placement as the meta group's leader sees it, one sentence per line.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlacementStatus {
    /// Whether nothing is left to do and nothing is in progress, as far as is known.
    pub at_rest: bool,
    /// The last steps that groups have completed, oldest first.
    #[serde(with = "placement_bound")]
    pub done: Vec<String>,
    /// The steps in progress.
    #[serde(with = "placement_bound")]
    pub under_way: Vec<String>,
    /// The steps that are needed but cannot be taken.
    #[serde(with = "placement_bound")]
    pub blocked: Vec<String>,
}

/// The status of a whole cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterStatus {
    /// Its identity.
    pub cluster: ClusterId,
    /// Its nodes, by id.
    pub nodes: Vec<NodeStatus>,
    /// Its groups, by id.
    pub groups: Vec<GroupStatus>,
    /// Its shards; `None` when the reporting node does not know them yet.
    pub shards: Option<ShardMap>,
    /// The state of replica placement; `None` when the meta group's leader did not answer.
    pub placement: Option<PlacementStatus>,
}

/// An operator's request that failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ControlError {
    /// Another node leads the group.
    #[error(transparent)]
    NotLeader(#[from] NotLeader),
    /// The node does not hold the group.
    #[error("this node holds no replica of {0}")]
    NoSuchGroup(GroupId),
    /// The request is invalid in the group's current state. Nothing was changed.
    #[error("invalid request: {0}")]
    Invalid(String),
    /// It did not finish in time; it may still take effect.
    #[error("deadline passed: {0}")]
    Timeout(String),
    /// No quorum, or the node is stopping.
    #[error("unavailable: {0}")]
    Unavailable(String),
    /// The caller lacks permission.
    #[error("denied: {0}")]
    Denied(String),
    /// A broken invariant.
    #[error("bug: {0}")]
    Bug(String),
}

impl ControlError {
    /// Returns the error's kind, which tells the caller how to react.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::NotLeader(_) | Self::NoSuchGroup(_) => ErrorKind::Refresh,
            Self::Invalid(_) => ErrorKind::Invalid,
            Self::Timeout(_) => ErrorKind::Retry,
            Self::Unavailable(_) => ErrorKind::Unavailable,
            Self::Denied(_) => ErrorKind::Denied,
            Self::Bug(_) => ErrorKind::Bug,
        }
    }
}
