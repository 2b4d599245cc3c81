//! The choice of leaders.

use std::collections::BTreeMap;

use aspen_core::{GroupId, NodeId, ShardId};
use proptest::prelude::*;

use super::world::*;
use crate::placement::optimal_leaders;
use crate::{Epoch, ShardCount, ShardPlacement, ShardState, Topology};

fn loads(leaders: &BTreeMap<ShardId, NodeId>) -> BTreeMap<NodeId, usize> {
    let mut loads = BTreeMap::new();
    leaders.values().for_each(|node| *loads.entry(*node).or_default() += 1);
    loads
}

/// How many shards each node is preferred to lead.
fn preferred_loads(topology: &Topology) -> Vec<usize> {
    let leaders = optimal_leaders(topology);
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
        assert_eq!(loads(&optimal_leaders(&topology)).len(), 5);
    }
}

#[test]
fn a_single_shard_has_no_preferred_leader() {
    let topology = Topology::founding(ShardCount::ONE, &ids(&[1, 2, 3])).unwrap();
    assert!(optimal_leaders(&topology).is_empty());
}

#[test]
fn sixteen_shards_have_their_leaders_on_all_five_nodes() {
    let world = World::new(16, nodes(5, 0), 3);
    let loads = loads(&optimal_leaders(&world.topology));
    assert_eq!(loads.len(), 5);
    assert!(loads.values().all(|load| (3..=4).contains(load)), "{loads:?}");
}

/// The smallest possible load of the busiest leader, found by asking whether each bound can be met
/// (a flow of unit capacities, one augmenting path at a time).
fn least_maximum(topology: &Topology) -> usize {
    let replicas = |placed: &ShardPlacement| Vec::from_iter(placed.replicas.iter().copied());
    let shards = Vec::from_iter(topology.shards().iter().map(replicas));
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
        shards in 2..=24_u16,
        count in 1..=8_u64,
        replicas in prop::sample::select(vec![1_usize, 3, 5]),
    ) {
        let topology = World::new(shards, nodes(count, 0), replicas).topology;
        let most = preferred_loads(&topology).into_iter().max();
        prop_assert_eq!(most, Some(least_maximum(&topology)));
    }
}
