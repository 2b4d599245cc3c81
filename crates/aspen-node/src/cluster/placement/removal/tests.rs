#![allow(clippy::unwrap_used, clippy::panic)]

use aspen_core::ShardId;
use aspen_sharding::{ShardCount, Topology};

use super::*;
use crate::cluster::placement::tests::leader;

const SHARD: GroupId = GroupId::shard(ShardId::new(0));

fn ids(raw: impl IntoIterator<Item = u64>) -> BTreeSet<NodeId> {
    raw.into_iter().map(NodeId::new).collect()
}

/// A cluster with one shard on nodes 1 to 3.
fn registry(nodes: u64) -> Registry {
    let topology = Topology::founding(ShardCount::ONE, &ids([1, 2, 3])).unwrap();
    let registry =
        crate::cluster::placement::tests::registry(nodes, Some(ReplicationFactor::THREE));
    Registry { topology: Some(topology.into()), ..registry }
}

fn survey(meta: &[u64], down: &[u64]) -> ClusterSurvey {
    let learners = Vec::from_iter((1..=3).filter(|id| !meta.contains(id)));
    let leaders = [leader(GroupId::META, meta, &learners), leader(SHARD, &[1, 2, 3], &[])].into();
    ClusterSurvey { leaders, answering: ids((1..=5).filter(|id| !down.contains(id))) }
}

fn ask(nodes: u64, down: &[u64], node: u64) -> Result<Vec<Operation>, String> {
    let survey = survey(&Vec::from_iter(1..=nodes), down);
    begin(&registry(nodes), &survey, NodeId::new(node)).map_err(|error| error.to_string())
}

#[test]
fn a_running_node_is_drained_first_and_a_dead_one_removed_at_once() {
    let node = NodeId::new(3);
    assert_eq!(ask(4, &[], 3), Ok(vec![registry::set_leaving(node)]));
    assert_eq!(ask(4, &[3], 3), Ok(remove(&registry(4), node)));
    assert_eq!(ask(5, &[2], 5), Ok(vec![registry::set_leaving(NodeId::new(5))]));
}

#[test]
fn a_refusal_names_the_nodes_that_are_down() {
    for (nodes, down, expected) in [
        (3, &[2][..], "node 2 is down: the meta group would have no majority"),
        (5, &[2], "node 2 is down: shard 0 would have no majority"),
        (5, &[2, 3], "node 2 is down: shard 0 would have no majority"),
        (5, &[4, 5], "node 4 and node 5 are down: the meta group"),
        (4, &[4], "node 4 is down: no other node can take its replica of shard 0"),
    ] {
        let refusal = ask(nodes, down, 3).unwrap_err();
        assert!(refusal.contains(expected), "{refusal}");
    }
}

#[test]
fn the_last_voter_stays() {
    let refusal = |registry| begin(&registry, &survey(&[1], &[]), NodeId::new(1)).unwrap_err();
    let only_chosen = Registry { chosen_voters: Some(ids([1])), ..registry(3) };
    let others_leave = Registry { leaving: ids([2, 3]), ..registry(3) };
    for registry in [only_chosen, others_leave] {
        assert!(refusal(registry).to_string().contains("node 1 is the last voter"));
    }
}

#[test]
fn a_leaving_node_is_removed_once_it_is_not_needed() {
    let registry = Registry { leaving: ids([3]), draining: ids([3]), ..registry(3) };
    let is_removed = |meta: &[u64], down: &[u64], nothing_moves| {
        let finished = finish(&registry, &survey(meta, down), NodeId::new(3), nothing_moves);
        finished.is_ok_and(|operations| operations.is_some())
    };
    assert!(is_removed(&[1, 2], &[], true));
    assert!(!is_removed(&[1, 2], &[], false), "its replica is moving");
    assert!(!is_removed(&[1, 2, 3], &[], true), "it votes in the meta group");
    assert!(!is_removed(&[1, 2], &[2], true), "another node has failed meanwhile");
}

#[test]
fn replicas_on_removed_nodes_do_not_allow_another_removal() {
    let mut registry = registry(4);
    for node in ids([2, 3]) {
        require_other_replicas(&registry, &[].into(), node).unwrap();
        registry.removed.extend(registry.nodes.remove_entry(&node));
    }
    let refusal = require_other_replicas(&registry, &[].into(), NodeId::new(1)).unwrap_err();
    assert!(refusal.to_string().contains("holds the only replica of shard 0"), "{refusal}");
}
