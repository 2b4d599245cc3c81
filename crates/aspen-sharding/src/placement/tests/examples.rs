//! Plans for single situations: joins, failures, drains, replication factors.

use super::world::*;
use crate::placement::policy::EMPTY_MOVES_AT_ONCE;
use crate::placement::{
    Blocked, Change, PlacementPolicy, Reason, ReplicationFactor, Step, UnderWay,
};

#[test]
fn a_node_that_joins_gets_its_share_and_no_more_moves_than_that() {
    let mut world = World::new(16, nodes(4, 0), 3);
    world.nodes.extend(nodes(5, 0));
    let plan = world.converge();
    assert!(plan.blocked.is_empty());
    world.assert_well_placed();
    assert_eq!(world.load(id(5)), 9);
    let added = world.steps.iter().filter(|step| matches!(step.change, Change::Add { .. }));
    assert_eq!(added.count(), 9, "each of its replicas came in one move");
}

/// Otherwise a new cluster of 64 shards, founded by one node, takes half a minute until every shard
/// has three replicas.
#[test]
fn shards_that_hold_nothing_move_many_at_a_time() {
    let mut world = World::new(64, nodes(1, 0), 1);
    world.nodes = nodes(3, 0);
    world.policy = PlacementPolicy::new(ReplicationFactor::THREE);
    assert_eq!(world.plan().steps.len(), world.policy.moves_at_once);
    world.empty = world.voters.keys().copied().filter(|it| *it != shard(63)).collect();
    assert_eq!(world.plan().steps.len(), EMPTY_MOVES_AT_ONCE + 1, "the full one beside them");
    world.converge();
    assert!(world.voters.values().all(|voters| voters.len() == 3));
}

#[test]
fn a_short_absence_changes_nothing() {
    let mut world = World::new(8, nodes(5, 0), 3);
    world.kill(2);
    assert!(world.plan().is_settled());
    world.pass_time();
    assert!(world.plan().is_settled());
}

#[test]
fn a_long_absence_is_made_up_for() {
    let mut world = World::new(8, nodes(5, 0), 3);
    world.kill_long_ago(2);
    let plan = world.decide();
    assert_eq!(plan.steps.len(), world.policy.moves_at_once);
    assert!(plan.steps.iter().all(|step| step.reason == Reason::Dead));
    world.converge();
    world.assert_well_placed();
    assert_eq!(world.load(id(2)), 0);
}

/// The new replica votes before the lost one is removed: with three replicas of which one is lost,
/// removing it first would leave two that both have to answer.
#[test]
fn the_newcomer_comes_before_the_old_one_goes() {
    let mut world = World::new(1, nodes(4, 0), 3);
    let lost = *world.replicas(shard(0)).first().unwrap();
    world.kill_long_ago(lost.get());
    let plan = world.decide();
    assert!(matches!(
        plan.steps[0].change,
        Change::Add { in_place_of: Some(old), .. } if old == lost
    ));
    let plan = world.decide();
    assert!(plan.steps.is_empty(), "it waits: {plan:?}");
    assert!(matches!(&plan.under_way[..], [UnderWay { joining, .. }] if joining.len() == 1));
    world.reconcile(shard(0));
    let plan = world.decide();
    assert_eq!(plan.steps[0].change, Change::Remove { node: lost });
    assert_eq!(plan.steps[0].reason, Reason::Replaced);
}

#[test]
fn the_shard_that_is_closest_to_a_standstill_comes_first() {
    let mut world = World::new(32, nodes(7, 0), 3);
    world.policy.moves_at_once = 1;
    // Of the shards that two lost nodes have one replica of, none is close; make one that is.
    let weak = world.topology.shards().last().unwrap().clone();
    world.kill_long_ago(weak.replicas[0].get());
    world.kill(weak.replicas[1].get());
    let stopped = world.plan();
    assert!(stopped.blocked.contains(&Blocked::NoQuorum { shard: weak.shard, up: 1, voters: 3 }));
    let first = stopped.steps[0].shard;
    let spare = |world: &World, shard| {
        world.replicas(shard).iter().filter(|node| world.answers(**node)).count()
    };
    assert!(world.voters.keys().all(|other| {
        spare(&world, *other) < 2 || spare(&world, *other) >= spare(&world, first)
    }));
}

#[test]
fn without_a_spare_node_it_says_so() {
    let mut world = World::new(2, nodes(3, 0), 3);
    world.kill_long_ago(1);
    let plan = world.converge();
    let node = Some(id(1));
    let blocked = |raw| Blocked::NoSpare { shard: shard(raw), node, reason: Reason::Dead };
    assert_eq!(plan.blocked, [blocked(0), blocked(1)]);
    world.nodes.insert(id(4), nodes(4, 0).remove(&id(4)).unwrap());
    assert!(world.converge().blocked.is_empty(), "a spare has joined");
    world.assert_well_placed();
}

/// A healthy cluster of one node must not be reported as blocked.
#[test]
fn fewer_nodes_than_desired_replicas_are_nothing_to_tell() {
    for count in 1..=2 {
        assert_eq!(World::new(2, nodes(count, 0), 3).converge().blocked, []);
    }
}

#[test]
fn a_removed_node_is_taken_off_even_without_a_spare() {
    let mut world = World::new(2, nodes(3, 0), 3);
    world.nodes.remove(&id(1));
    world.converge();
    world.assert_well_placed();
    assert_eq!(world.replicas(shard(0)), ids(&[2, 3]));
}

/// A group can drop a removed voter before the planner runs. It then looks like a joining node.
#[test]
fn a_removed_or_draining_node_without_a_vote_is_not_reported_as_lost() {
    let mut world = World::new(1, nodes(3, 0), 3);
    world.voters.insert(shard(0), ids(&[2, 3]));
    let removal = |reason| Step { shard: shard(0), change: Change::Remove { node: id(1) }, reason };
    world.node(1).draining = true;
    assert_eq!(world.plan().steps, [removal(Reason::Draining)]);
    world.nodes.remove(&id(1));
    assert_eq!(world.plan().steps, [removal(Reason::Gone)]);
}

/// Two of three are lost: the remaining one cannot commit a change of the members.
#[test]
fn a_shard_without_a_majority_is_left_alone() {
    let mut world = World::new(1, nodes(6, 0), 3);
    let replicas: Vec<_> = world.replicas(shard(0)).into_iter().collect();
    world.kill_long_ago(replicas[0].get());
    world.kill_long_ago(replicas[1].get());
    let plan = world.decide();
    assert!(plan.is_settled());
    assert_eq!(plan.blocked, [Blocked::NoQuorum { shard: shard(0), up: 1, voters: 3 }]);
}

#[test]
fn a_shard_whose_leader_is_unknown_is_left_alone() {
    let mut world = World::new(1, nodes(4, 0), 3);
    world.kill_long_ago(world.replicas(shard(0)).first().unwrap().get());
    world.voters.clear();
    let plan = world.plan();
    assert!(plan.is_settled());
    assert_eq!(plan.blocked, [Blocked::NoLeader { shard: shard(0) }]);
}

#[test]
fn a_drained_node_is_emptied() {
    let mut world = World::new(16, nodes(5, 0), 3);
    world.node(3).draining = true;
    let plan = world.converge();
    assert!(plan.blocked.is_empty());
    assert_eq!(world.load(id(3)), 0);
    world.assert_well_placed();
    world.node(3).draining = false;
    world.converge();
    world.assert_well_placed();
    assert!(world.load(id(3)) >= 9, "it takes part again");
}

#[test]
fn the_only_replica_moves_too() {
    let mut world = World::new(4, nodes(2, 0), 1);
    world.node(1).draining = true;
    world.converge();
    assert_eq!(world.load(id(2)), 4);
}

#[test]
fn a_newcomer_that_is_lost_is_given_up() {
    let mut world = World::new(3, nodes(3, 0), 3);
    world.node(1).draining = true;
    world.nodes.insert(id(4), crate::placement::NodeView::UP);
    assert_eq!(world.decide().steps.len(), 2);
    world.kill(4);
    assert!(world.decide().steps.is_empty(), "it may come back");
    world.pass_time();
    let plan = world.decide();
    assert_eq!(plan.steps.len(), 2);
    assert!(plan.steps.iter().all(|step| {
        step.reason == Reason::Abandoned && step.change == Change::Remove { node: id(4) }
    }));
    let plan = world.converge();
    assert_eq!(plan.blocked.len(), 3, "node 1 keeps what it has");
}

#[test]
fn replicas_move_to_a_new_zone() {
    let mut world = World::new(6, nodes(4, 2), 3);
    assert_eq!(world.crowding(shard(0)), 1, "two zones hold three replicas");
    for node in 5..=6 {
        let joined = crate::placement::NodeView {
            zone: Some(crate::placement::Zone::new("another")),
            ..crate::placement::NodeView::UP
        };
        world.nodes.insert(id(node), joined);
    }
    world.converge();
    world.assert_well_placed();
    assert_eq!(world.crowding(shard(0)), 0);
    let first = world.steps.first().unwrap();
    assert_eq!(first.reason, Reason::SameZone);
}

#[test]
fn a_lower_replication_factor_takes_replicas_off() {
    let mut world = World::new(8, nodes(5, 0), 5);
    world.policy.replication = crate::placement::ReplicationFactor::THREE;
    world.converge();
    world.assert_well_placed();
    world.policy.replication = crate::placement::ReplicationFactor::FIVE;
    world.converge();
    world.assert_well_placed();
}

/// All shards begin on the only node.
#[test]
fn a_cluster_grows_from_one_node() {
    let mut world = World::new(8, nodes(1, 0), 3);
    for count in 2..=6 {
        world.nodes = nodes(count, 0);
        world.converge();
        world.assert_well_placed();
    }
}

#[test]
fn steps_read_as_sentences() {
    let mut world = World::new(1, nodes(3, 0), 3);
    world.nodes.insert(id(4), crate::placement::NodeView::UP);
    world.node(2).draining = true;
    let plan = world.decide();
    let text = plan.steps[0].to_string();
    assert_eq!(text, "shard 0: node 4 in place of node 2: the node is draining");
    assert_eq!(world.plan().under_way[0].to_string(), "shard 0: node 4 joins");
}
