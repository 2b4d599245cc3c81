#![allow(clippy::unwrap_used, clippy::panic)]

use std::collections::BTreeMap;
use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_core::{
    EndpointKey, GroupId, GroupMetrics, GroupRole, NodeId, NodeRecord, PLACEMENT_LINES_MAX,
    Revision, ShardId, Term,
};
use aspen_sharding::placement::{
    Blocked, Change, Liveness, PlacementReport, Plan, Reason, ReplicationFactor, Zone,
};
use aspen_sharding::{ShardCount, Topology};

use super::{Downtime, PlacementInput, PlacementSettings, lost_meta_voters, status};
use crate::base::registry::Registry;

fn ids(raw: impl IntoIterator<Item = u64>) -> impl Iterator<Item = NodeId> {
    raw.into_iter().map(NodeId::new)
}

pub(super) fn registry(nodes: u64, replication: Option<ReplicationFactor>) -> Registry {
    let record = |id| NodeRecord { id, endpoint: EndpointKey::new([0; 32]), addresses: vec![] };
    Registry {
        nodes: ids(1..=nodes).map(|id| (id, record(id))).collect(),
        replication,
        ..Registry::default()
    }
}

pub(super) fn leader(group: GroupId, voters: &[u64], learners: &[u64]) -> (GroupId, GroupMetrics) {
    let metrics = GroupMetrics {
        group,
        node: NodeId::new(voters[0]),
        role: GroupRole::Leader,
        term: Term::new(1),
        leader: Some(NodeId::new(voters[0])),
        last_log: None,
        committed: None,
        applied: None,
        snapshot: None,
        purged: None,
        revision: Revision::ZERO,
        voters: ids(voters.iter().copied()).collect(),
        learners: ids(learners.iter().copied()).collect(),
        replication: BTreeMap::new(),
    };
    (group, metrics)
}

const GROUP: GroupId = GroupId::shard(ShardId::new(0));

/// A plan for one shard that is on these nodes.
fn plan(
    registry: &Registry,
    on: &[u64],
    learners: &[u64],
    downtime: &Downtime,
    at: Instant,
) -> Plan {
    let all: Vec<u64> = on.iter().chain(learners).copied().collect();
    let topology = Topology::founding(ShardCount::ONE, &ids(all).collect()).unwrap();
    let input = PlacementInput::new(registry, downtime, at, PlacementSettings::default());
    input.plan(&topology, &[leader(GROUP, on, learners)].into())
}

#[test]
fn a_node_is_silent_since_it_was_first_not_heard() {
    let (mut downtime, begin) = (Downtime::default(), runtime::now());
    let after = |seconds| begin + Duration::from_secs(seconds);
    let without_2 = |node: NodeId| node != NodeId::new(2);
    downtime.observe(ids([1, 2]), without_2, after(1));
    downtime.observe(ids([1, 2]), without_2, after(5));
    assert_eq!(downtime.liveness(NodeId::new(1), after(6)), Liveness::Up);
    let down = Liveness::Down(Duration::from_secs(5));
    assert_eq!(downtime.liveness(NodeId::new(2), after(6)), down);
    downtime.observe(ids([1, 2]), |_| true, after(7));
    downtime.observe(ids([1, 2]), without_2, after(8));
    let again = Liveness::Down(Duration::from_secs(1));
    assert_eq!(downtime.liveness(NodeId::new(2), after(9)), again);
}

#[test]
fn a_node_that_was_silent_for_long_is_replaced() {
    let (mut downtime, begin) = (Downtime::default(), runtime::now());
    downtime.observe(ids(1..=4), |node| node != NodeId::new(2), begin);
    let registry = registry(4, Some(ReplicationFactor::THREE));
    let soon = begin + Duration::from_secs(299);
    assert!(plan(&registry, &[1, 2, 3], &[], &downtime, soon).is_settled());
    let late = plan(&registry, &[1, 2, 3], &[], &downtime, begin + Duration::from_secs(300));
    assert_eq!(late.steps[0].reason, Reason::Dead);
}

#[test]
fn nodes_without_a_vote_hold_shards_only_when_others_are_few() {
    let (downtime, now) = (Downtime::default(), runtime::now());
    let mut four = registry(4, Some(ReplicationFactor::THREE));
    four.chosen_voters = Some(ids([1, 2, 3]).collect());
    assert!(plan(&four, &[1, 2, 3], &[], &downtime, now).is_settled());
    let moved = plan(&four, &[1, 2], &[4], &downtime, now);
    let to = NodeId::new(3);
    assert_eq!(moved.steps[0].change, Change::Add { node: to, in_place_of: Some(NodeId::new(4)) });
    four.chosen_voters = Some(ids([1, 2]).collect());
    assert!(plan(&four, &[1, 2], &[4], &downtime, now).is_settled(), "as good as node 3");
}

#[test]
fn a_draining_node_is_emptied() {
    let mut four = registry(4, Some(ReplicationFactor::THREE));
    four.draining.insert(NodeId::new(1));
    let moved = plan(&four, &[1, 2, 3], &[], &Downtime::default(), runtime::now());
    assert_eq!(moved.steps[0].reason, Reason::Draining);
}

#[test]
fn replicas_that_share_a_zone_are_parted() {
    let mut four = registry(4, Some(ReplicationFactor::THREE));
    four.zones = ids([1, 2]).map(|node| (node, Zone::new("cellar"))).collect();
    let moved = plan(&four, &[1, 2, 3], &[], &Downtime::default(), runtime::now());
    assert_eq!(moved.steps[0].reason, Reason::SameZone);
    let parted = plan(&four, &[1, 3, 4], &[], &Downtime::default(), runtime::now());
    assert!(parted.is_settled());
}

#[test]
fn a_long_report_says_how_much_is_left_out() {
    let blocked = (0..100).map(|shard| Blocked::NoLeader { shard: ShardId::new(shard) });
    let report = PlacementReport { blocked: blocked.collect(), ..PlacementReport::default() };
    let told = status(&report).blocked;
    assert_eq!(told.len(), PLACEMENT_LINES_MAX);
    assert_eq!(told[0], "shard 0: it has no known leader");
    assert_eq!(told.last().unwrap(), "and 37 more");
}

#[test]
fn the_meta_group_gives_up_lost_voters_only_while_it_keeps_three() {
    let given_up = |voters: u64, lost: &[u64]| {
        let registry = registry(5, Some(ReplicationFactor::THREE));
        let (voters, lost) = (Vec::from_iter(ids(1..=voters)), ids(lost.to_vec()).collect());
        lost_meta_voters(&registry, &voters, lost).into_iter().map(NodeId::get).collect::<Vec<_>>()
    };
    assert_eq!(given_up(5, &[1, 2]), [1, 2]);
    assert_eq!(given_up(4, &[1, 2]), [1]);
    assert_eq!(given_up(3, &[1, 5]), [5], "node 5 is a learner already");
}
