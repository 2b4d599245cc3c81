//! Requests that show and change the replication factor, and the nodes that vote.

use serde::{Deserialize, Serialize};

use crate::NodeId;

/// Sets the number of replicas of every shard. The cluster adds or removes replicas in the
/// background; [`GetReplication`] reports the progress.
///
/// It is refused if too few nodes can hold a replica, and during a resize.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetReplication {
    /// The new replication factor: 1, 3 or 5.
    pub factor: u8,
}

/// Makes a node a voter or a learner, in the background.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetVoting {
    /// The node.
    pub node: NodeId,
    /// Whether it is to vote.
    pub votes: bool,
}

/// Asks for the replication factor, and for the number of shards that have reached it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetReplication;

/// The replication factor, and the progress towards it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicationStatus {
    /// The replication factor.
    pub factor: u8,
    /// The number of shards.
    pub shards: u16,
    /// The number of shards that have exactly `factor` voters.
    pub shards_done: u16,
    /// Whether every shard is done and no replica is moving.
    pub is_done: bool,
    /// Why the remaining shards cannot reach the factor at the moment, one sentence each.
    pub problems: Vec<String>,
}
