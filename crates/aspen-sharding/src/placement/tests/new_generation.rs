//! Placement of the shards of a new generation.

use aspen_core::GroupId;
use proptest::prelude::*;

use super::world::*;
use crate::placement::{
    InvalidReplicationFactor, NewGenerationError, ReplicationFactor, place_new_generation,
};
use crate::{Epoch, ShardCount, ShardState, Topology};

fn place(generation: u16, count: u64) -> Result<Topology, NewGenerationError> {
    let (two, one) = (ShardCount::new(2).unwrap(), ReplicationFactor::ONE);
    place_new_generation(two, generation, Epoch::new(7), &nodes(count, 0), one)
}

#[test]
fn every_shard_is_active_in_a_group_of_the_generation() {
    let topology = place(3, 1).unwrap();
    assert_eq!(topology.epoch(), Epoch::new(7));
    for placed in topology.shards() {
        assert_eq!(Some(placed.group), GroupId::of_generation(3, placed.shard));
        assert_eq!((placed.state, &placed.replicas[..]), (ShardState::Active, &[id(1)][..]));
    }
}

#[test]
fn what_is_missing_is_named() {
    assert_eq!(place(1, 0), Err(NewGenerationError::NoNode));
    assert!(place(GroupId::GENERATION_MAX, 1).is_ok());
    assert_eq!(place(GroupId::GENERATION_MAX + 1, 1), Err(NewGenerationError::NoneLeft));
}

#[test]
fn sixteen_shards_on_five_nodes() {
    let world = World::new(16, nodes(5, 0), 3);
    world.assert_well_placed();
    let loads: Vec<usize> = (1..=5).map(|node| world.load(id(node))).collect();
    assert_eq!(loads.iter().sum::<usize>(), 48);
    assert!(loads.iter().all(|load| (9..=10).contains(load)), "{loads:?}");
}

/// When a node is lost, more than its two neighbours share its work.
#[test]
fn the_replicas_of_a_nodes_shards_are_on_many_nodes() {
    let world = World::new(64, nodes(9, 0), 3);
    for node in world.nodes.keys() {
        let shards = world.topology.shards_of(*node);
        let others: std::collections::BTreeSet<_> =
            shards.flat_map(|shard| shard.replicas.iter().copied()).collect();
        assert!(others.len() >= 8, "node {node} shares shards with {others:?} only");
    }
}

#[test]
fn fewer_nodes_than_replicas_hold_one_each() {
    let world = World::new(4, nodes(2, 0), 3);
    assert!(world.topology.shards().iter().all(|shard| shard.replicas.len() == 2));
}

#[test]
fn nodes_that_do_not_answer_or_are_draining_get_nothing() {
    let mut known = nodes(5, 0);
    known.get_mut(&id(1)).unwrap().draining = true;
    known.get_mut(&id(2)).unwrap().liveness = crate::placement::Liveness::Down(TURN);
    let world = World::new(8, known, 3);
    assert_eq!((world.load(id(1)), world.load(id(2)), world.load(id(3))), (0, 0, 8));
}

#[test]
fn only_odd_numbers_of_replicas_make_sense() {
    for replicas in [0, 2, 4, 6, 7] {
        let refused = ReplicationFactor::new(replicas);
        assert_eq!(refused, Err(InvalidReplicationFactor { replicas }));
    }
    assert_eq!(ReplicationFactor::new(5), Ok(ReplicationFactor::FIVE));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn a_new_generation_is_well_placed_and_left_alone(
        shards in 1..=64_u16,
        count in 1..=12_u64,
        zones in 0..=4_u64,
        draining in 0..=12_u64,
        replicas in prop::sample::select(vec![1_usize, 3, 5]),
    ) {
        let mut known = nodes(count.max(2), zones);
        known.entry(id(draining)).and_modify(|node| node.draining = true);
        let world = World::new(shards, known, replicas);
        world.assert_well_placed();
        prop_assert!(world.plan().is_settled());
    }
}
