//! Input of the placement planner, as the leader of the meta group sees it.
//!
//! `aspen_sharding::placement` plans, on the registry, on the nodes that answer and on the voters
//! of the groups. A plan is written into the registry if that is still the same, and each shard's
//! leader turns it into membership.

pub(crate) mod controller;
mod downtime;
mod leaders;
pub(crate) mod removal;
mod report;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use aspen_core::runtime::Instant;
use aspen_core::{GroupId, GroupMetrics, NodeId, Revision, ShardId};
use aspen_sharding::placement::{
    Liveness, MoveRequest, NodeView, PlacementPolicy, PlacementView, Plan, ReplicationFactor,
    is_exempt, placed_members,
};
use aspen_sharding::{ShardPlacement, Topology};
use parking_lot::Mutex;

use crate::base::registry::Registry;

pub(crate) use downtime::{Downtime, SILENCE_MIN};
pub(crate) use leaders::{ClusterSurvey, leaders, survey};
pub(crate) use report::{PlacementResult, add_etcd_status, placement_name, status};

/// How placement is done by this node, when it leads the meta group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlacementSettings {
    /// How many shards move at once.
    pub moves_at_once: usize,
    /// How long a node may be away before its replicas are replaced.
    pub replace_after: Duration,
}

impl Default for PlacementSettings {
    fn default() -> Self {
        let PlacementPolicy { moves_at_once, replace_after, .. } = PlacementPolicy::default();
        Self { moves_at_once, replace_after }
    }
}

/// The placement state that a node keeps for when it leads the meta group.
pub(crate) struct PlacementState {
    pub(crate) settings: PlacementSettings,
    /// The latest result of planning, while this node leads.
    pub(crate) result: Mutex<PlacementResult>,
    /// The nodes that this one cannot reach.
    pub(crate) downtime: Mutex<Downtime>,
    /// How many replicas this node has added or removed as leader.
    pub(crate) changes: AtomicU64,
}

impl PlacementState {
    pub(crate) fn new(settings: PlacementSettings) -> Self {
        let changes = AtomicU64::new(0);
        Self { settings, result: Mutex::default(), downtime: Mutex::default(), changes }
    }
}

/// The cluster's replication factor.
pub(crate) fn replication(registry: &Registry) -> ReplicationFactor {
    registry.replication.unwrap_or_else(|| ReplicationFactor::covering(registry.nodes.len()))
}

/// Returns the voters that the meta group should do without, because they are lost. Like a shard,
/// it gives one up only while it keeps enough others. A node that returns is promoted again.
pub(crate) fn lost_meta_voters(
    registry: &Registry,
    voters: &[NodeId],
    lost: BTreeSet<NodeId>,
) -> BTreeSet<NodeId> {
    let staying = registry.staying_voters();
    let kept = voters.iter().filter(|node| staying.contains(node)).count();
    let spare = kept.saturating_sub(replication(registry).get().max(META_VOTERS_MIN));
    let (voting, demoted): (Vec<_>, Vec<_>) =
        lost.intersection(&staying).copied().partition(|node| voters.contains(node));
    voting.into_iter().take(spare).chain(demoted).collect()
}

/// The fewest voters that tolerate a failure.
const META_VOTERS_MIN: usize = 3;

/// The nodes as placement sees them, when they answer or have only just stopped to.
pub(crate) fn node_views(
    registry: &Registry,
    answers: &dyn Fn(NodeId) -> bool,
) -> BTreeMap<NodeId, NodeView> {
    let liveness = |node| match answers(node) {
        true => Liveness::Up,
        false => Liveness::Down(Duration::ZERO),
    };
    views(registry, liveness)
}

fn views(registry: &Registry, liveness: impl Fn(NodeId) -> Liveness) -> BTreeMap<NodeId, NodeView> {
    let (replication, voters) = (replication(registry), registry.staying_voters());
    let view = |node: &NodeId| {
        let draining = registry.draining.contains(node) || is_exempt(*node, &voters, replication);
        let zone = registry.zones.get(node).cloned();
        (*node, NodeView { zone, liveness: liveness(*node), draining })
    };
    registry.nodes.keys().map(view).collect()
}

/// The input of a plan.
#[derive(Clone, Debug)]
pub(crate) struct PlacementInput<'a> {
    registry: &'a Registry,
    nodes: BTreeMap<NodeId, NodeView>,
    policy: PlacementPolicy,
}

/// The part of the input, besides the registry, that can change the plan: for each node, whether it
/// answers, and whether it has not answered for too long.
pub(crate) type NodeHealth = Vec<(NodeId, bool, bool)>;

impl<'a> PlacementInput<'a> {
    /// The input at this time.
    pub(crate) fn new(
        registry: &'a Registry,
        downtime: &Downtime,
        now: Instant,
        settings: PlacementSettings,
    ) -> Self {
        let replication = replication(registry);
        let PlacementSettings { moves_at_once, replace_after } = settings;
        let policy =
            PlacementPolicy { moves_at_once, replace_after, ..PlacementPolicy::new(replication) };
        let nodes = views(registry, |node| downtime.liveness(node, now));
        Self { registry, nodes, policy }
    }

    /// Adds removed nodes that still answer. A shard may need their vote to replace them.
    pub(crate) fn with_removed(mut self, answers: impl Fn(NodeId) -> bool) -> Self {
        let removed = self.registry.removed.keys().copied().filter(|node| answers(*node));
        self.nodes.extend(removed.map(|node| (node, NodeView { draining: true, ..NodeView::UP })));
        self
    }

    /// The part that can change the plan.
    pub(crate) fn health(&self) -> NodeHealth {
        let late = |node: &NodeView| match node.liveness {
            Liveness::Up => false,
            Liveness::Down(down) => down >= self.policy.replace_after,
        };
        self.nodes.iter().map(|(id, node)| (*id, node.answers(), late(node))).collect()
    }

    /// The next steps, when these are the leaders of the groups.
    pub(crate) fn plan(
        &self,
        topology: &Topology,
        leaders: &BTreeMap<GroupId, GroupMetrics>,
    ) -> Plan {
        self.plan_with(topology, leaders, &self.registry.moves)
    }

    /// The same without move requests: for the shards of a resize, and for the etcd keyspace.
    pub(crate) fn plan_next(
        &self,
        next: &Topology,
        leaders: &BTreeMap<GroupId, GroupMetrics>,
    ) -> Plan {
        self.plan_with(next, leaders, &BTreeMap::new())
    }

    fn plan_with(
        &self,
        topology: &Topology,
        leaders: &BTreeMap<GroupId, GroupMetrics>,
        requests: &BTreeMap<ShardId, MoveRequest>,
    ) -> Plan {
        let should_vote = self.registry.voters();
        let known = topology.shards().iter().filter_map(|placement| {
            let metrics = leaders.get(&placement.group)?;
            Some((placement.shard, placed_members(placement, metrics, &should_vote)))
        });
        let voters: BTreeMap<ShardId, BTreeSet<NodeId>> = known.collect();
        let is_empty = |placement: &&ShardPlacement| {
            leaders.get(&placement.group).is_some_and(|metrics| metrics.revision == Revision::ZERO)
        };
        let empty = topology.shards().iter().filter(is_empty).map(|placement| placement.shard);
        let (voters, empty) = (&voters, &empty.collect());
        let (nodes, policy) = (&self.nodes, &self.policy);
        PlacementView { topology, nodes, voters, empty, requests, policy }.plan()
    }
}
