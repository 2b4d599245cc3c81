//! Example of a healthy cluster, for tests: three nodes in three zones, and two shards.

use std::time::Duration;

use aspen_core::request::health::Ailment;
use aspen_core::{
    ClusterId, ClusterStatus, DurationHistogram, EndpointKey, GroupId, GroupLoad, GroupMetrics,
    GroupRole, GroupStatus, LatencyCounts, LogIndex, NodeId, NodeRecord, NodeReport, NodeState,
    NodeStatus, PlacementStatus, ReplicationProgress, Revision, ShardId, ShardMap, ShardStatus,
    Term,
};

use super::ClusterSample;

const NODES: [NodeId; 3] = [NodeId::new(1), NodeId::new(2), NodeId::new(3)];

/// The cluster after so many seconds of a growing load. Each node leads one group.
pub(crate) fn healthy(seconds: u64) -> ClusterSample {
    let shard = |shard| ShardStatus {
        shard,
        group: GroupId::shard(shard),
        replicas: NODES.into(),
        is_active: true,
    };
    let status = ClusterStatus {
        cluster: ClusterId::new([0xa5; 16]),
        nodes: NODES.map(node).into(),
        groups: NODES.map(group).into(),
        shards: Some(ShardMap { epoch: 3, shards: [0, 1].map(ShardId::new).map(shard).into() }),
        placement: Some(PlacementStatus::default()),
    };
    let report = |node: NodeId| NodeReport {
        node,
        uptime_ms: seconds * 1_000,
        requests: latencies(seconds * seconds * 10 * node.get(), 2 * node.get()),
        syncs: latencies(seconds * 100, 1),
        groups: vec![GroupLoad {
            group: led_by(node),
            state_bytes: node.get() << 27,
            writes_per_s: 120,
        }],
        ..NodeReport::default()
    };
    ClusterSample {
        backup: None,
        status,
        reports: NODES.map(report).into(),
        upgrade: None,
        resize: None,
        auto_growth: None,
        transfers: Vec::new(),
        restoring: Vec::new(),
        integrity: Vec::new(),
        ailments: NODES.map(|node| (node, Vec::new())).into(),
    }
}

/// Gives node 2 an ailment, whose detail is "it ails".
pub(crate) fn ail(sample: &mut ClusterSample, cause: &str, is_severe: bool) {
    sample.ailments[1].1.push(Ailment::new(cause, is_severe, "it ails".to_owned()));
}

pub(crate) fn latencies(count: u64, each_ms: u64) -> LatencyCounts {
    let histogram = DurationHistogram::default();
    histogram.record_many(Duration::from_millis(each_ms), count);
    histogram.snapshot().into()
}

fn led_by(node: NodeId) -> GroupId {
    GroupId::from_raw(node.get() as u32 - 1)
}

fn node(id: NodeId) -> NodeStatus {
    let addresses = vec![format!("10.0.0.{id}:4700")];
    NodeStatus {
        record: NodeRecord { id, endpoint: EndpointKey::new([0; 32]), addresses },
        state: NodeState::Online,
        version: Some("1.2.3".to_owned()),
        disk_used_percent: Some(40),
        zone: Some(format!("rack-{id}")),
    }
}

fn group(node: NodeId) -> GroupStatus {
    let last = Some(LogIndex::new(900));
    let progress = ReplicationProgress { matched: Some(LogIndex::new(898)), lag_entries: 2 };
    let followers = NODES.into_iter().filter(|other| *other != node);
    let metrics = GroupMetrics {
        group: led_by(node),
        node,
        role: GroupRole::Leader,
        term: Term::new(2),
        leader: Some(node),
        last_log: last,
        committed: last,
        applied: last,
        snapshot: None,
        purged: None,
        revision: Revision::new(4_711),
        voters: NODES.into(),
        learners: Vec::new(),
        replication: followers.map(|follower| (follower, progress)).collect(),
    };
    GroupStatus { metrics }
}
