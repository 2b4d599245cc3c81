//! Convergence of a shard's group to the topology.

use std::collections::BTreeSet;
use std::fmt;

use aspen_core::{NodeId, ShardId};
use serde::{Deserialize, Serialize};

use super::quorum::spare_voters;
use super::{MoveProblem, PlacementView, Reason};
use crate::ShardPlacement;

/// A shard whose group has not yet become what the topology says.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnderWay {
    /// The shard.
    pub shard: ShardId,
    /// The nodes that do not vote yet.
    pub joining: Vec<NodeId>,
    /// The nodes that still vote.
    pub leaving: Vec<NodeId>,
}

/// What should be done, and cannot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Blocked {
    /// Nobody says that it leads the shard's group.
    NoLeader {
        /// The shard.
        shard: ShardId,
    },
    /// Too few of the shard's replicas answer to change anything: their nodes have to return.
    NoQuorum {
        /// The shard.
        shard: ShardId,
        /// How many answer.
        up: usize,
        /// Of how many.
        voters: usize,
    },
    /// No node that answers could take the replica.
    NoSpare {
        /// The shard.
        shard: ShardId,
        /// The node that should give it away.
        node: Option<NodeId>,
        /// Why it should be.
        reason: Reason,
    },
    /// A request to move a replica cannot be carried out.
    Wish {
        /// The shard.
        shard: ShardId,
        /// Why.
        problem: MoveProblem,
    },
}

/// How far a shard's group is from the topology, which decides whether the shard may be changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Convergence {
    /// Its group is as the topology says, and may lose this many more voters.
    Converged { spare: usize, healthy: bool },
    /// Its group is changing its members.
    UnderWay(UnderWay),
    /// It cannot be changed.
    Blocked(Blocked),
}

impl Convergence {
    pub(super) fn of(placement: &ShardPlacement, view: &PlacementView<'_>) -> Self {
        let shard = placement.shard;
        let Some(voters) = view.voters.get(&shard) else {
            return Self::Blocked(Blocked::NoLeader { shard });
        };
        let up = voters.iter().filter(|node| view.answers(**node)).count();
        let Some(spare) = spare_voters(voters, |node| view.answers(node)) else {
            return Self::Blocked(Blocked::NoQuorum { shard, up, voters: voters.len() });
        };
        let replicas: BTreeSet<NodeId> = placement.replicas.iter().copied().collect();
        if replicas == *voters {
            return Self::Converged { spare, healthy: up == voters.len() };
        }
        let joining = replicas.difference(voters).copied().collect();
        let leaving = voters.difference(&replicas).copied().collect();
        Self::UnderWay(UnderWay { shard, joining, leaving })
    }
}

impl fmt::Display for UnderWay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "shard {}:", self.shard)?;
        self.joining.iter().try_for_each(|node| write!(f, " node {node} joins"))?;
        self.leaving.iter().try_for_each(|node| write!(f, " node {node} leaves"))
    }
}

impl fmt::Display for Blocked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoLeader { shard } => write!(f, "shard {shard}: it has no known leader"),
            Self::NoQuorum { shard, up, voters } => {
                write!(f, "shard {shard}: only {up} of {voters} replicas answer")
            }
            Self::NoSpare { shard, node: Some(node), reason } => {
                write!(f, "shard {shard}: no node can take the place of node {node}: {reason}")
            }
            Self::NoSpare { shard, node: None, reason } => {
                write!(f, "shard {shard}: no node can take a replica: {reason}")
            }
            Self::Wish { shard, problem } => {
                write!(f, "shard {shard}: the requested move is blocked: {problem}")
            }
        }
    }
}
