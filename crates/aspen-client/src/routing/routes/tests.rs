#![allow(clippy::unwrap_used, clippy::panic)]

use aspen_core::{ClusterId, ShardId, ShardStatus};

use super::*;

const GROUP: GroupId = GroupId::shard(ShardId::new(0));

fn endpoint(node: u8) -> EndpointKey {
    EndpointKey::new([node; 32])
}

fn routes(nodes: &[u8]) -> Routes {
    let peer = |node: &u8| PeerAddress { endpoint: endpoint(*node), addresses: Vec::new() };
    let peers = nodes.iter().map(peer).collect();
    Routes::new(&Ticket { cluster: ClusterId::new([0; 16]), peers, grant: None })
}

fn hint(leader: u8) -> NotLeader {
    NotLeader {
        group: GROUP,
        leader: Some(NodeId::new(u64::from(leader))),
        address: Some((endpoint(leader), vec!["127.0.0.1:7".to_owned(), "nonsense".to_owned()])),
    }
}

#[test]
fn a_hint_names_a_leader_not_known_before_and_bad_addresses_are_left_out() {
    let routes = routes(&[1]);
    routes.not_leader(endpoint(1), &hint(5));
    let leader = routes.pick(GROUP, Affinity::Leader, &BTreeSet::new()).unwrap();
    assert_eq!(leader.endpoint, endpoint(5));
    assert_eq!(leader.addresses, ["127.0.0.1:7".parse().unwrap()]);
}

#[test]
fn a_node_that_names_itself_while_it_refuses_is_not_believed() {
    let routes = routes(&[1]);
    routes.not_leader(endpoint(1), &hint(1));
    assert!(!routes.is_leader(GROUP, endpoint(1)));
}

#[test]
fn suspects_are_asked_last_and_trusted_again_once_they_answer() {
    let routes = routes(&[1, 2]);
    routes.suspect(endpoint(1));
    for _ in 0..4 {
        let peer = routes.pick(GROUP, Affinity::Any, &BTreeSet::new()).unwrap();
        assert_eq!(peer.endpoint, endpoint(2));
    }
    let only_suspect = routes.pick(GROUP, Affinity::Any, &[endpoint(2)].into()).unwrap();
    assert_eq!(only_suspect.endpoint, endpoint(1));
    routes.answered(GROUP, endpoint(1));
    let picked: BTreeSet<_> = (0..4)
        .map(|_| routes.pick(GROUP, Affinity::Any, &BTreeSet::new()).unwrap().endpoint)
        .collect();
    assert_eq!(picked.len(), 2);
}

/// A follower goes on naming a dead leader until the next is elected. Following each such hint
/// would cost the client a connect timeout, and it would find the next leader that much later.
#[test]
fn a_hint_to_a_node_that_cannot_be_reached_is_not_followed() {
    let routes = routes(&[1, 2, 3]);
    routes.not_leader(endpoint(2), &hint(1));
    routes.unreachable(endpoint(1));
    routes.not_leader(endpoint(2), &hint(1));
    let tried = |nodes: &[u8]| nodes.iter().copied().map(endpoint).collect::<BTreeSet<_>>();
    for _ in 0..4 {
        let peer = routes.pick(GROUP, Affinity::Leader, &tried(&[])).unwrap();
        assert_ne!(peer.endpoint, endpoint(1));
    }
    assert!(routes.pick(GROUP, Affinity::Leader, &tried(&[2, 3])).is_none());
    routes.unreachable(endpoint(2));
    routes.unreachable(endpoint(3));
    let any = routes.pick(GROUP, Affinity::Leader, &tried(&[2, 3])).unwrap();
    assert_eq!(any.endpoint, endpoint(1), "nobody else is there");
    routes.answered(GROUP, endpoint(1));
    assert_eq!(routes.pick(GROUP, Affinity::Leader, &tried(&[])).unwrap().endpoint, endpoint(1));
}

#[test]
fn every_peer_is_asked_once_a_round() {
    let routes = routes(&[1, 2, 3]);
    let mut tried = BTreeSet::new();
    while let Some(peer) = routes.pick(GROUP, Affinity::Leader, &tried) {
        assert!(tried.insert(peer.endpoint));
    }
    assert_eq!(tried.len(), 3);
}

/// Nodes with a replica are asked first; the others at least know which nodes have one.
#[test]
fn those_that_hold_a_shard_are_asked_before_others() {
    let routes = routes(&[1, 2, 3, 4]);
    for node in 1..=4 {
        routes.not_leader(endpoint(9), &hint(node));
    }
    let map = |epoch, node| {
        let (shard, replicas) = (ShardId::new(0), vec![NodeId::new(node)]);
        ShardMap {
            epoch,
            shards: vec![ShardStatus { shard, group: GROUP, replicas, is_active: true }],
        }
    };
    routes.learn_shards(&map(2, 3));
    routes.learn_shards(&map(1, 2));
    let pick = |tried: &[u8]| {
        let tried = tried.iter().copied().map(endpoint).collect();
        routes.pick(GROUP, Affinity::Any, &tried).unwrap().endpoint
    };
    for _ in 0..4 {
        assert_eq!(pick(&[]), endpoint(3), "the later picture stays");
        assert_ne!(pick(&[3]), endpoint(3));
    }
    let elsewhere: BTreeSet<_> = (0..4)
        .map(|_| routes.pick(GroupId::META, Affinity::Any, &BTreeSet::new()).unwrap().endpoint)
        .collect();
    assert_eq!(elsewhere.len(), 4);
}

/// Where the number of shards has changed, the earlier groups still answer about their past.
#[test]
fn the_replicas_of_earlier_groups_stay_known() {
    let routes = routes(&[1, 2, 3]);
    for node in 1..=3 {
        routes.not_leader(endpoint(9), &hint(node));
    }
    let later = GroupId::of_generation(1, ShardId::new(0)).unwrap();
    for (epoch, group, node) in [(5, GROUP, 1), (9, later, 2), (5, GROUP, 1)] {
        let replicas = vec![NodeId::new(node)];
        let shard = ShardStatus { shard: ShardId::new(0), group, replicas, is_active: true };
        routes.learn_shards(&ShardMap { epoch, shards: vec![shard] });
    }
    for (group, node) in [(GROUP, 1), (later, 2)] {
        let picked = routes.pick(group, Affinity::Any, &BTreeSet::new()).unwrap();
        assert_eq!(picked.endpoint, endpoint(node));
    }
}

#[test]
fn a_timeout_in_one_shard_keeps_the_leader_of_another() {
    let (routes, groups) = (routes(&[1, 2]), [GROUP, GroupId::shard(ShardId::new(1))]);
    let still_leads = |error| {
        groups.iter().for_each(|group| routes.answered(*group, endpoint(1)));
        routes.call_failed(GROUP, endpoint(1), &error);
        groups.map(|group| routes.is_leader(group, endpoint(1)))
    };
    assert_eq!(still_leads(CallError::Timeout), [false, true]);
    assert_eq!(still_leads(CallError::Lost("closed".to_owned())), [false, false]);
}
