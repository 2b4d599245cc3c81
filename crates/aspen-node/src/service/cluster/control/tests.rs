#![allow(clippy::unwrap_used, clippy::panic)]

use std::collections::BTreeSet;

use aspen_core::{Caller, ControlError, EndpointKey, NodeId, NodeRecord, Rights, runtime};

use super::{SetVoting, decide_voters, decide_voting, limit_grant};
use crate::base::registry::{Registry, set_voters};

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
fn a_learner_is_chosen_without_affecting_other_nodes() {
    let mut three = registry([1, 2, 3]);
    let decide = |registry: &Registry, node, votes| {
        decide_voting(registry, SetVoting { node: NodeId::new(node), votes }).unwrap()
    };
    assert_eq!(decide(&three, 3, false), set_voters(Some(&ids([1, 2]))));
    three.chosen_voters = Some(ids([1, 2]));
    assert_eq!(decide(&three, 3, true), set_voters(None));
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
