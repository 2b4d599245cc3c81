//! Placement of replicas and leaders on nodes.
//!
//! Nothing here acts. [`place_new_generation`] begins with new groups. Then three pure decisions
//! build on each other:
//! * [`PlacementView::plan`] changes the topology: on which nodes each shard should be;
//! * [`MembershipView::next_step`] brings the members of a group to its [`DesiredMembers`], for a
//!   shard the nodes that the topology names;
//! * [`optimal_leaders`] says which of its replicas should lead each shard.
//!
//! A replica moves in two changes of the topology: the new node is added, and once it votes the old
//! one is removed. So a move never leaves a shard with fewer replicas than before, and a plan needs
//! no memory: what is under way is the difference between the topology and the voters.
//!
//! Plans put first:
//! 1. moves that have begun: they are finished, or given up when the new node is lost;
//! 2. repairs: replicas that are gone or have not answered for too long are replaced, and missing
//!    ones are added;
//! 3. requests of operators: replicas move as asked, and draining nodes are emptied;
//! 4. balance: replicas of a shard move to different zones, then to nodes with fewer replicas.
//!
//! The same view always gives the same plan. Left alone, plans come to an end: steps of the fourth
//! kind only ever lower the number of replicas that share a zone, or, at the same number, the
//! differences between the nodes.

mod balance;
mod convergence;
mod desired_members;
mod draft;
mod growth;
mod leaders;
mod membership;
mod move_request;
mod new_generation;
mod node_view;
mod plan;
mod policy;
mod quorum;
mod repair;
mod replication_factor;
mod report;
mod step;
mod surplus;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use aspen_core::{NodeId, ShardId};

use crate::Topology;

pub use convergence::{Blocked, UnderWay};
pub use desired_members::{DesiredMembers, is_exempt, placed_members};
pub use growth::{GrowthAdvice, dominant_shard, needed_shards};
pub use leaders::optimal_leaders;
pub use membership::{MembershipStep, MembershipView};
pub use move_request::{MoveProblem, MoveRequest};
pub use new_generation::{NewGenerationError, place_new_generation};
pub use node_view::{Liveness, NodeView, Zone};
pub use plan::Plan;
pub use policy::{MOVES_AT_ONCE_DEFAULT, PlacementPolicy, REPLACE_AFTER_DEFAULT};
pub use replication_factor::{InvalidReplicationFactor, ReplicationFactor};
pub use report::{PLACEMENT_DONE_MAX, PlacementJournal, PlacementReport};
pub use step::{Change, Reason, Step};

/// What the leader of the meta group knows when it plans.
#[derive(Clone, Copy, Debug)]
pub struct PlacementView<'a> {
    /// The desired places of the replicas.
    pub topology: &'a Topology,
    /// The nodes of the cluster; one that is not listed is gone for good.
    pub nodes: &'a BTreeMap<NodeId, NodeView>,
    /// The nodes that vote in each shard's group, as its leader says. A shard that is not listed
    /// has no known leader, and nothing is begun there.
    pub voters: &'a BTreeMap<ShardId, BTreeSet<NodeId>>,
    /// The shards that hold nothing yet, as their leaders say.
    pub empty: &'a BTreeSet<ShardId>,
    /// What operators asked for.
    pub requests: &'a BTreeMap<ShardId, MoveRequest>,
    /// The replication factor, and the limits of moves.
    pub policy: &'a PlacementPolicy,
}

impl PlacementView<'_> {
    /// The next steps.
    pub fn plan(&self) -> Plan {
        plan::Planner::new(self).plan()
    }

    /// Whether a node answers; one that is gone does not.
    fn answers(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(NodeView::answers)
    }

    fn replicas_wanted(&self) -> usize {
        self.policy.replication.get()
    }
}
