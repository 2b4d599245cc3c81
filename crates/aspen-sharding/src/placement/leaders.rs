//! Choice of the replica that should lead each shard.

use std::collections::{BTreeMap, BTreeSet};

use aspen_core::{NodeId, ShardId};

use crate::{ShardPlacement, Topology};

/// Returns the replica that should lead each shard, as evenly spread as the placement allows. It
/// follows from the topology alone, so the leaders of all groups agree on it without asking each
/// other. Nodes that disagreed would hand the lead back and forth.
///
/// A single shard has no preferred leader: there is nothing to spread.
pub fn optimal_leaders(topology: &Topology) -> BTreeMap<ShardId, NodeId> {
    let shards = topology.shards();
    if shards.len() == 1 {
        return BTreeMap::new();
    }
    let mut leaders = Leaders::new(shards);
    leaders.even_out();
    leaders.follow_chains();
    shards.iter().map(|placement| placement.shard).zip(leaders.leaders).collect()
}

/// A choice of leaders, with how many shards each node leads.
struct Leaders<'a> {
    shards: &'a [ShardPlacement],
    /// The leader of each of the shards, in their order.
    leaders: Vec<NodeId>,
    loads: BTreeMap<NodeId, usize>,
}

impl<'a> Leaders<'a> {
    /// Gives the shards, one by one, to the replica that leads the fewest.
    fn new(shards: &'a [ShardPlacement]) -> Self {
        let mut loads = BTreeMap::new();
        let choose = |placement| {
            let node = least_loaded(placement, &loads);
            *loads.entry(node).or_default() += 1;
            node
        };
        let leaders = shards.iter().map(choose).collect();
        Self { shards, leaders, loads }
    }

    /// Hands shards over as long as that makes the loads more even.
    fn even_out(&mut self) {
        // The sum of the squares of the loads falls with each, so there is a last one.
        while let Some((place, node)) = self.hand_over() {
            self.set(place, node);
        }
    }

    /// Follows chains of handovers from a node to one that leads at least two shards fewer. The
    /// result is an optimal semi-matching (Harvey, Ladner, Lovász and Tamir, "Semi-matchings for
    /// bipartite graphs and load balancing", 2003).
    fn follow_chains(&mut self) {
        let replicas = self.shards.iter().flat_map(|placement| &placement.replicas);
        let nodes: BTreeSet<NodeId> = replicas.copied().collect();
        loop {
            let least = nodes.iter().map(|node| self.load(*node)).min().unwrap_or_default();
            let is_relieved = |node: &NodeId| {
                let load = self.load(*node);
                load >= least + 2 && self.relieve(*node, load, &mut [*node].into())
            };
            if !nodes.iter().any(is_relieved) {
                return;
            }
        }
    }

    /// Hands one of a node's shards to a node that leads at least two fewer than `load`, or to one
    /// that hands on a shard of its own. Returns whether there is such a chain.
    fn relieve(&mut self, node: NodeId, load: usize, seen: &mut BTreeSet<NodeId>) -> bool {
        let shards = self.shards;
        for place in self.led_by(node) {
            for other in shards[place].replicas.iter().copied() {
                if seen.insert(other)
                    && (self.load(other) + 2 <= load || self.relieve(other, load, seen))
                {
                    self.set(place, other);
                    return true;
                }
            }
        }
        false
    }

    /// How many shards the node leads.
    fn load(&self, node: NodeId) -> usize {
        load(&self.loads, node)
    }

    /// The places of the shards that the node leads.
    fn led_by(&self, node: NodeId) -> Vec<usize> {
        let places = self.leaders.iter().enumerate().filter(|(_, leader)| **leader == node);
        places.map(|(place, _)| place).collect()
    }

    /// Makes another node the leader of the shard in this place.
    fn set(&mut self, place: usize, node: NodeId) {
        let before = std::mem::replace(&mut self.leaders[place], node);
        self.loads.entry(before).and_modify(|load| *load -= 1);
        *self.loads.entry(node).or_default() += 1;
    }

    /// The first shard whose leader leads at least two more than another replica, and that replica.
    fn hand_over(&self) -> Option<(usize, NodeId)> {
        self.shards.iter().enumerate().find_map(|(place, placement)| {
            let node = least_loaded(placement, &self.loads);
            (self.load(self.leaders[place]) > self.load(node) + 1).then_some((place, node))
        })
    }
}

fn load(loads: &BTreeMap<NodeId, usize>, node: NodeId) -> usize {
    loads.get(&node).copied().unwrap_or_default()
}

/// The replica that leads the fewest shards; among equals the one with the lowest id.
fn least_loaded(placement: &ShardPlacement, loads: &BTreeMap<NodeId, usize>) -> NodeId {
    let replicas = placement.replicas.iter().copied();
    replicas.min_by_key(|node| (load(loads, *node), *node)).unwrap_or_default()
}
