//! Deprecated names and functions.
#![allow(deprecated, reason = "the deprecated items here refer to each other")]

use std::collections::{BTreeMap, BTreeSet};

use aspen_core::{NodeId, ShardId};

use super::leaders::Leaders;
use super::{
    MoveProblem, MoveRequest, NodeView, PlacementPolicy, PlacementView, Plan, ReplicationFactor,
    place_new_generation,
};
use crate::{Epoch, InvalidTopology, ShardCount, ShardPlacement, Topology};

/// The former name of [`MoveRequest`].
#[deprecated(note = "renamed to `MoveRequest`")]
pub type MoveWish = MoveRequest;

/// The former name of [`MoveProblem`].
#[deprecated(note = "renamed to `MoveProblem`")]
pub type WishProblem = MoveProblem;

/// The former name of [`NodeView`].
#[deprecated(note = "renamed to `NodeView`")]
pub type NodeSituation = NodeView;

/// A [`PlacementView`] whose requests are named `wishes`.
#[deprecated(note = "use `PlacementView`")]
#[derive(Clone, Copy, Debug)]
pub struct Situation<'a> {
    /// As in [`PlacementView`].
    pub topology: &'a Topology,
    /// As in [`PlacementView`].
    pub nodes: &'a BTreeMap<NodeId, NodeView>,
    /// As in [`PlacementView`].
    pub voters: &'a BTreeMap<ShardId, BTreeSet<NodeId>>,
    /// As in [`PlacementView`].
    pub empty: &'a BTreeSet<ShardId>,
    /// The `requests` of [`PlacementView`].
    pub wishes: &'a BTreeMap<ShardId, MoveRequest>,
    /// As in [`PlacementView`].
    pub policy: &'a PlacementPolicy,
}

impl Situation<'_> {
    /// As [`PlacementView::plan`].
    pub fn plan(&self) -> Plan {
        let Self { topology, nodes, voters, empty, wishes: requests, policy } = *self;
        PlacementView { topology, nodes, voters, empty, requests, policy }.plan()
    }
}

/// The topology of a new cluster of several nodes: every shard active, with as many replicas as it
/// should have, or as there are nodes, spread over zones and nodes. A plan finds nothing to do
/// about it.
///
/// # Errors
/// When no node may hold a replica.
#[deprecated(note = "use `place_new_generation`")]
pub fn founding(
    count: ShardCount,
    nodes: &BTreeMap<NodeId, NodeView>,
    replication: ReplicationFactor,
) -> Result<Topology, InvalidTopology> {
    let placed = place_new_generation(count, 0, Epoch::FIRST, nodes, replication);
    placed.map_err(|error| InvalidTopology::new(error.to_string()))
}

/// Who should lead each shard, so that the nodes lead as equally many as the placement allows. A
/// leader that may stay does; so with leaders that are balanced nothing changes.
///
/// `able` are the nodes that may lead: those that answer and are not draining. A shard without one
/// is left out.
#[deprecated(note = "use `preferred_leaders`")]
pub fn balance_leaders(
    topology: &Topology,
    able: &BTreeSet<NodeId>,
    current: &BTreeMap<ShardId, NodeId>,
) -> BTreeMap<ShardId, NodeId> {
    let able_replicas = |placement: &ShardPlacement| {
        let replicas = placement.replicas.iter().copied().filter(|node| able.contains(node));
        ShardPlacement { replicas: replicas.collect(), ..placement.clone() }
    };
    let mut shards: Vec<_> = topology.shards().iter().map(able_replicas).collect();
    shards.retain(|placement| !placement.replicas.is_empty());
    let stays = |placement: &ShardPlacement| {
        let leader = current.get(&placement.shard).copied();
        leader.filter(|node| placement.replicas.contains(node))
    };
    let mut leaders = Leaders::new(&shards, stays);
    leaders.even_out();
    leaders.follow_chains();
    leaders.by_shard()
}
