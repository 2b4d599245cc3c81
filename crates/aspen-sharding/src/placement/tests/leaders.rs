//! The choice of leaders.
#![allow(deprecated, reason = "`balance_leaders` keeps its promises")]

use std::collections::BTreeMap;

use aspen_core::{GroupId, NodeId, ShardId};
use proptest::prelude::*;

use super::world::*;
use crate::placement::{balance_leaders, preferred_leaders};
use crate::{Epoch, ShardCount, ShardPlacement, ShardState, Topology};

fn loads(leaders: &BTreeMap<ShardId, NodeId>) -> BTreeMap<NodeId, usize> {
    let mut loads = BTreeMap::new();
    leaders.values().for_each(|node| *loads.entry(*node).or_default() += 1);
    loads
}

/// How many shards each node is preferred to lead.
fn preferred_loads(topology: &Topology) -> Vec<usize> {
    let leaders = preferred_leaders(topology);
    assert_eq!(leaders.len(), topology.shards().len());
    for placement in topology.shards() {
        assert!(placement.replicas.contains(&leaders[&placement.shard]));
    }
    loads(&leaders).into_values().collect()
}

#[test]
fn shards_on_the_same_nodes_are_led_by_each_of_them_as_often() {
    let topology = Topology::founding(ShardCount::new(64).unwrap(), &ids(&[1, 2, 3])).unwrap();
    assert_eq!(preferred_loads(&topology), [22, 21, 21]);
}

/// If the shard's number alone chose the leader among its replicas, one of these nodes would lead
/// nothing.
#[test]
fn every_node_leads_whatever_the_replicas_are() {
    let replicas =
        [[1, 2, 3], [1, 3, 5], [1, 2, 5], [1, 4, 5], [2, 3, 4], [2, 4, 5], [1, 2, 4], [2, 3, 4]];
    let placement = |(shard, nodes): (ShardId, [u64; 3])| ShardPlacement {
        shard,
        group: GroupId::shard(shard),
        replicas: nodes.map(NodeId::new).into(),
        state: ShardState::Active,
    };
    let shards = ShardCount::new(8).unwrap().shards().zip(replicas).map(placement);
    let loads = preferred_loads(&Topology::new(Epoch::FIRST, shards.collect()).unwrap());
    assert_eq!((loads.len(), loads.iter().max()), (5, Some(&2)), "{loads:?}");
}

#[test]
fn a_chain_of_handovers_evens_out_what_single_ones_cannot() {
    let replicas = [[1, 2, 3], [1, 2, 3], [3, 4, 5], [3, 4, 5], [1, 2, 3]];
    let placement = |(shard, nodes): (ShardId, [u64; 3])| ShardPlacement {
        shard,
        group: GroupId::shard(shard),
        replicas: nodes.map(NodeId::new).into(),
        state: ShardState::Active,
    };
    for first in 0..replicas.len() {
        let rotated = replicas.into_iter().cycle().skip(first);
        let shards = ShardCount::new(5).unwrap().shards().zip(rotated).map(placement);
        let topology = Topology::new(Epoch::FIRST, shards.collect()).unwrap();
        assert_eq!(preferred_loads(&topology).len(), 5);
    }
}

#[test]
fn a_single_shard_has_no_preferred_leader() {
    let topology = Topology::founding(ShardCount::ONE, &ids(&[1, 2, 3])).unwrap();
    assert!(preferred_leaders(&topology).is_empty());
}

#[test]
fn sixteen_shards_have_their_leaders_on_all_five_nodes() {
    let world = World::new(16, nodes(5, 0), 3);
    let leaders = balance_leaders(&world.topology, &ids(&[1, 2, 3, 4, 5]), &BTreeMap::new());
    let loads = loads(&leaders);
    assert_eq!(loads.len(), 5);
    assert!(loads.values().all(|load| (3..=4).contains(load)), "{loads:?}");
}

#[test]
fn only_what_has_to_changes_when_a_node_is_lost_and_returns() {
    let world = World::new(16, nodes(5, 0), 3);
    let all = ids(&[1, 2, 3, 4, 5]);
    let before = balance_leaders(&world.topology, &all, &BTreeMap::new());
    assert_eq!(balance_leaders(&world.topology, &all, &before), before);
    let without = balance_leaders(&world.topology, &ids(&[1, 2, 4, 5]), &before);
    assert!(without.values().all(|node| *node != id(3)));
    let after = balance_leaders(&world.topology, &all, &without);
    let moved = without.iter().filter(|(shard, node)| after[shard] != **node).count();
    let returned = loads(&after)[&id(3)];
    assert_eq!(moved, returned, "what node 3 leads again, and nothing else");
}

#[test]
fn a_shard_that_nobody_can_lead_is_left_out() {
    let world = World::new(1, nodes(3, 0), 1);
    let holds = world.replicas(shard(0));
    let others = world.nodes.keys().copied().filter(|node| !holds.contains(node)).collect();
    assert!(balance_leaders(&world.topology, &others, &BTreeMap::new()).is_empty());
}

/// The smallest possible load of the busiest leader, found by asking whether each bound can be met
/// (a flow of unit capacities, one augmenting path at a time).
fn least_maximum(world: &World, able: &[NodeId]) -> usize {
    let shards: Vec<Vec<NodeId>> = world
        .topology
        .shards()
        .iter()
        .map(|placed| placed.replicas.iter().copied().filter(|node| able.contains(node)).collect())
        .filter(|fit: &Vec<NodeId>| !fit.is_empty())
        .collect();
    (0..=shards.len())
        .find(|bound| {
            let mut led: BTreeMap<NodeId, Vec<usize>> = BTreeMap::new();
            (0..shards.len()).all(|shard| {
                let mut seen = std::collections::BTreeSet::new();
                place(shard, &shards, *bound, &mut led, &mut seen)
            })
        })
        .unwrap()
}

fn place(
    shard: usize,
    shards: &[Vec<NodeId>],
    bound: usize,
    led: &mut BTreeMap<NodeId, Vec<usize>>,
    seen: &mut std::collections::BTreeSet<NodeId>,
) -> bool {
    for node in &shards[shard] {
        if !seen.insert(*node) {
            continue;
        }
        let held = led.entry(*node).or_default().clone();
        if held.len() < bound {
            led.get_mut(node).unwrap().push(shard);
            return true;
        }
        for (place_of, other) in held.into_iter().enumerate() {
            if place(other, shards, bound, led, seen) {
                led.get_mut(node).unwrap()[place_of] = shard;
                return true;
            }
        }
    }
    false
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn no_other_choice_of_leaders_is_more_even(
        shards in 1..=24_u16,
        count in 1..=8_u64,
        replicas in prop::sample::select(vec![1_usize, 3, 5]),
        able in prop::collection::btree_set(1..=8_u64, 1..=8),
        leads in prop::collection::vec(1..=8_u64, 24),
    ) {
        let world = World::new(shards, nodes(count, 0), replicas);
        let able: Vec<NodeId> = able.into_iter().filter(|n| *n <= count).map(id).collect();
        let current = (0..24).zip(leads).map(|(s, n)| (shard(s), id(n))).collect();
        let set = able.iter().copied().collect();
        let leaders = balance_leaders(&world.topology, &set, &current);
        for (shard, node) in &leaders {
            prop_assert!(world.replicas(*shard).contains(node) && set.contains(node));
        }
        let most = loads(&leaders).values().copied().max().unwrap_or_default();
        prop_assert_eq!(most, least_maximum(&world, &able));
    }
}
