//! One change of the topology.

use std::fmt;

use aspen_core::{NodeId, ShardId};
use serde::{Deserialize, Serialize};

/// A change of where one shard is, and why.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// The shard.
    pub shard: ShardId,
    /// What changes.
    pub change: Change,
    /// Why.
    pub reason: Reason,
}

/// What changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// A node is to hold a replica.
    Add {
        /// The node.
        node: NodeId,
        /// Whose replica this one is to take the place of, as far as is known now.
        in_place_of: Option<NodeId>,
    },
    /// A node is to hold none.
    Remove {
        /// The node.
        node: NodeId,
    },
}

/// Why a replica moves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reason {
    /// The node was removed from the cluster.
    Gone,
    /// The node has not answered for too long.
    Dead,
    /// The shard has fewer replicas than it should.
    TooFew,
    /// An operator asked for it.
    Asked,
    /// The node is to be emptied.
    Draining,
    /// Another replica is in the same zone.
    SameZone,
    /// The node has more replicas than others.
    Balance,
    /// The shard has one replica too many, since the new one votes.
    Replaced,
    /// The new node was lost before it voted.
    Abandoned,
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Gone => "the node was removed",
            Self::Dead => "the node does not answer",
            Self::TooFew => "there are too few replicas",
            Self::Asked => "it was asked for",
            Self::Draining => "the node is draining",
            Self::SameZone => "another replica is in the same zone",
            Self::Balance => "the node has more replicas than others",
            Self::Replaced => "another replica has taken its place, or fewer are wanted",
            Self::Abandoned => "the node was lost before it voted",
        })
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { shard, change, reason } = self;
        match change {
            Change::Add { node, in_place_of: Some(old) } => {
                write!(f, "shard {shard}: node {node} in place of node {old}: {reason}")
            }
            Change::Add { node, in_place_of: None } => {
                write!(f, "shard {shard}: also on node {node}: {reason}")
            }
            Change::Remove { node } => {
                write!(f, "shard {shard}: no longer on node {node}: {reason}")
            }
        }
    }
}
