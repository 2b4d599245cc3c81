//! An operator's request to move a replica.

use std::collections::BTreeSet;
use std::fmt;

use aspen_core::NodeId;
use serde::{Deserialize, Serialize};

use super::PlacementView;

/// A request to move a replica to another node. It stays in force once it is fulfilled: a replica
/// that was placed by hand is not moved for balance, only when its node is lost or drained.
/// Operators who want balance back drop the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveRequest {
    /// The node that holds it.
    pub from: NodeId,
    /// The node that shall.
    pub to: NodeId,
}

/// Why a request is not carried out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MoveProblem {
    /// There is no such shard. Nothing will come of the request.
    NoSuchShard,
    /// The one node holds no replica of it, and neither does the other. Nothing will come of the
    /// request.
    NotThere,
    /// Both nodes hold one already, or are the same. Nothing will come of the request.
    AlreadyThere,
    /// The node that shall hold it is gone. Nothing will come of the request.
    TargetGone,
    /// The node that shall hold it does not answer, or is draining.
    TargetUnfit,
}

/// How far a request is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MoveProgress {
    /// The newcomer is to be added.
    Open,
    /// The newcomer was added, the old one is to be taken off.
    Added,
    /// The replica has moved.
    Fulfilled,
    /// It cannot be done.
    Stuck(MoveProblem),
}

impl MoveProblem {
    /// Whether nothing will ever come of it, so that it may be dropped.
    pub fn is_final(self) -> bool {
        self != Self::TargetUnfit
    }
}

impl MoveRequest {
    /// How far the request is, when the shard is to be on these nodes.
    pub(super) fn progress(
        &self,
        replicas: &BTreeSet<NodeId>,
        view: &PlacementView<'_>,
    ) -> MoveProgress {
        if self.from == self.to {
            return MoveProgress::Stuck(MoveProblem::AlreadyThere);
        }
        match (replicas.contains(&self.from), replicas.contains(&self.to)) {
            (false, true) => MoveProgress::Fulfilled,
            (true, true) if replicas.len() > view.replicas_wanted() => MoveProgress::Added,
            (true, true) => MoveProgress::Stuck(MoveProblem::AlreadyThere),
            (false, false) => MoveProgress::Stuck(MoveProblem::NotThere),
            (true, false) => self.open(view),
        }
    }

    fn open(&self, view: &PlacementView<'_>) -> MoveProgress {
        match view.nodes.get(&self.to) {
            None => MoveProgress::Stuck(MoveProblem::TargetGone),
            Some(node) if node.may_receive() => MoveProgress::Open,
            Some(_) => MoveProgress::Stuck(MoveProblem::TargetUnfit),
        }
    }
}

impl fmt::Display for MoveProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoSuchShard => "there is no such shard",
            Self::NotThere => "the source node holds no replica",
            Self::AlreadyThere => "the target node already holds a replica",
            Self::TargetGone => "the target node is not in the cluster",
            Self::TargetUnfit => "the target node is unreachable or draining",
        })
    }
}
