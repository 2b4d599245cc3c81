#![allow(clippy::unwrap_used, clippy::panic)]

use std::collections::BTreeSet;

use aspen_core::{EndpointKey, NodeId, NodeRecord, Operation, ShardId};
use aspen_sharding::placement::{MoveRequest, Zone};

use super::{Registry, keys};

fn record(id: u64) -> NodeRecord {
    let endpoint = EndpointKey::new([u8::try_from(id).unwrap(); 32]);
    NodeRecord { id: NodeId::new(id), endpoint, addresses: vec!["127.0.0.1:1".to_owned()] }
}

fn ids(raw: impl IntoIterator<Item = u64>) -> BTreeSet<NodeId> {
    raw.into_iter().map(NodeId::new).collect()
}

fn registry(operations: Vec<Operation>) -> Registry {
    let mut registry = Registry::default();
    for operation in operations {
        if let Operation::Put { key, value, .. } = operation {
            assert!(keys::range().contains(key.as_bytes()));
            registry.take(key.as_bytes(), value.as_bytes());
        }
    }
    registry
}

#[test]
fn what_is_written_is_read() {
    let mut operations = super::registration(&record(1));
    operations.extend(super::registration(&record(20)));
    operations.extend(super::removal(&record(3), None));
    let registry = registry(operations);
    assert_eq!(registry.nodes[&NodeId::new(20)], record(20));
    assert_eq!(registry.removed[&NodeId::new(3)], record(3));
    assert_eq!(registry.voters(), ids([1, 20]));
}

#[test]
fn requests_about_shards_are_read_and_taken_back() {
    let (shard, node) = (ShardId::new(7), NodeId::new(4));
    let request = MoveRequest { from: NodeId::new(1), to: node };
    let made = [super::set_move_request(shard, Some(&request)), super::set_draining(node, true)];
    let registry = registry(made.clone().into());
    assert_eq!((&registry.moves, &registry.draining), (&[(shard, request)].into(), &ids([4])));
    let taken_back = [super::set_move_request(shard, None), super::set_draining(node, false)];
    for (made, taken_back) in made.iter().zip(&taken_back) {
        let (Operation::Put { key: put, .. }, Operation::Delete { key }) = (made, taken_back)
        else {
            panic!("{made:?}, {taken_back:?}");
        };
        assert_eq!(put, key);
    }
    let removed = super::removal(&record(4), None);
    assert!(removed.contains(&taken_back[1]), "a node that is removed is not drained");
}

#[test]
fn a_zone_is_a_nodes_until_it_is_removed() {
    let (node, zone) = (NodeId::new(4), Zone::new("cellar"));
    let told = super::set_zone(node, Some(&zone));
    assert_eq!(registry(vec![told]).zones, [(node, zone)].into());
    assert!(super::removal(&record(4), None).contains(&super::set_zone(node, None)));
}

#[test]
fn only_registered_nodes_should_vote() {
    let mut operations = super::registration(&record(1));
    operations.extend(super::registration(&record(2)));
    operations.extend(super::set_voters(Some(&ids([2, 9]))));
    assert_eq!(registry(operations).voters(), ids([2]));
}

#[test]
fn a_removed_node_should_not_vote() {
    let operations = super::removal(&record(2), Some(&ids([1, 2])));
    let mut registry = registry(operations);
    registry.nodes.insert(NodeId::new(1), record(1));
    registry.nodes.insert(NodeId::new(2), record(2));
    assert_eq!(registry.voters(), ids([1]));
}

#[test]
fn entries_that_are_not_understood_are_left_out() {
    let mut registry = registry(super::registration(&record(1)));
    registry.take(b"node/x", b"{}");
    registry.take(b"node/00000000000000000002", b"garbage");
    registry.take(b"node\xff", b"{}");
    registry.take(b"nodes-of-the-future", b"{}");
    assert_eq!(registry.voters(), ids([1]));
}
