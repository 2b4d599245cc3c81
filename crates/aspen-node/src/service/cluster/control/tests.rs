#![allow(clippy::unwrap_used, clippy::panic)]

use std::collections::BTreeSet;

use aspen_core::{Caller, ControlError, EndpointKey, NodeId, NodeRecord, Rights, runtime};
use aspen_sharding::{ShardCount, Topology};

use super::{decide_removal, decide_voters, limit_grant, require_other_replicas};
use crate::registry::{Registry, removal, set_voters};

fn record(id: u64) -> NodeRecord {
    NodeRecord { id: NodeId::new(id), endpoint: EndpointKey::new([1; 32]), addresses: vec![] }
}

fn registry(nodes: impl IntoIterator<Item = u64>) -> Registry {
    let nodes = nodes.into_iter().map(|id| (NodeId::new(id), record(id))).collect();
    Registry { nodes, ..Registry::default() }
}

fn ids(raw: impl IntoIterator<Item = u64>) -> BTreeSet<NodeId> {
    raw.into_iter().map(NodeId::new).collect()
}

#[test]
fn voters_must_be_registered_and_at_least_one() {
    let registry = registry([1, 2]);
    let none = decide_voters(&registry, &BTreeSet::new());
    assert!(matches!(none, Err(ControlError::Invalid(_))));
    let error = decide_voters(&registry, &ids([1, 3])).unwrap_err().to_string();
    assert!(error.contains("node 3 is not registered"), "{error}");
}

#[test]
fn all_voters_is_no_restriction() {
    let registry = registry([1, 2]);
    assert_eq!(decide_voters(&registry, &ids([1, 2])).unwrap(), set_voters(None));
    assert_eq!(decide_voters(&registry, &ids([2])).unwrap(), set_voters(Some(&ids([2]))));
}

#[test]
fn the_last_voter_stays() {
    let mut two = registry([1, 2]);
    assert_eq!(decide_removal(&two, NodeId::new(2)).unwrap(), removal(&record(2), None));
    two.chosen_voters = Some(ids([2]));
    assert!(decide_removal(&two, NodeId::new(2)).unwrap_err().to_string().contains("last voter"));
    assert!(decide_removal(&registry([1]), NodeId::new(1)).is_err());
}

#[test]
fn replicas_on_removed_nodes_do_not_allow_another_removal() {
    let topology = Topology::founding(ShardCount::ONE, &ids([1, 2, 3])).unwrap();
    let mut registry = Registry { topology: Some(topology.into()), ..registry([1, 2, 3, 4]) };
    for node in ids([2, 3]) {
        require_other_replicas(&registry, &[].into(), node).unwrap();
        registry.removed.extend(registry.nodes.remove_entry(&node));
    }
    let refusal = require_other_replicas(&registry, &[].into(), NodeId::new(1)).unwrap_err();
    assert!(refusal.to_string().contains("holds the only replica of shard 0"), "{refusal}");
}

#[test]
fn removing_twice_is_removing_once() {
    let mut registry = registry([1]);
    assert!(decide_removal(&registry, NodeId::new(2)).is_err());
    registry.removed.insert(NodeId::new(2), record(2));
    assert_eq!(decide_removal(&registry, NodeId::new(2)).unwrap(), []);
}

#[test]
fn a_ticket_gives_away_no_more_than_its_caller_has() {
    let endpoint = EndpointKey::new([1; 32]);
    let caller = Caller { endpoint, rights: Rights::Write, expires_ms: None };
    assert_eq!(limit_grant(caller, None, None).unwrap(), (Rights::Write, None));
    let limited = limit_grant(caller, Some(Rights::Read), Some(5_000)).unwrap();
    assert_eq!(limited, (Rights::Read, Some(5_000)));
    let more = limit_grant(caller, Some(Rights::Admin), None);
    assert!(matches!(more, Err(ControlError::Denied(_))), "{more:?}");

    const HOUR_MS: u64 = 3_600_000;
    let expires_ms = Some(runtime::unix_time_ms() + HOUR_MS);
    let caller = Caller { expires_ms, ..caller };
    for asked_ms in [None, Some(2 * HOUR_MS)] {
        let ttl_ms = limit_grant(caller, None, asked_ms).unwrap().1;
        assert!(ttl_ms.is_some_and(|ttl_ms| ttl_ms <= HOUR_MS), "{ttl_ms:?}");
    }
    assert_eq!(limit_grant(caller, None, Some(7)).unwrap().1, Some(7));
    let ended = Caller { expires_ms: Some(1), ..caller };
    assert_eq!(limit_grant(ended, None, None).unwrap().1, Some(0));
}
