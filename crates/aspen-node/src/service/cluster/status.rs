//! Cluster status, combined from what every node reports about itself.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aspen_client::version::VERSION;
use aspen_core::request::RequestError;
use aspen_core::request::health::{Ailment, GetAilments, GetLeader};
use aspen_core::{
    Caller, ClientRequest, ClientResponse, ClusterStatus, ControlRequest, ControlResponse, GroupId,
    GroupMetrics, GroupRole, GroupStatus, NodeId, NodeRecord, NodeState, NodeStatus,
    PLACEMENT_LINES_MAX, PlacementStatus, ShardMap, Term,
};
use aspen_net::PeerAddress;
use aspen_raft::Group;
use futures_util::future::join_all;

use crate::base::core::Core;
use crate::base::peers::remote;
use crate::cluster::placement::PlacementState;
use crate::disk::guard::DiskGuard;
use crate::replicas::health::Health;

/// How long a node may take to answer before it counts as offline. All are asked at once, so this
/// is also about how long a status takes.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// The status for a caller. Another node gets only this node's part: it asks all nodes.
pub(crate) async fn status(
    core: &Core,
    guard: &DiskGuard,
    placement: &PlacementState,
    caller: Caller,
) -> ClusterStatus {
    if core.is_other_node(caller) {
        return own_status(core, guard, placement);
    }
    // The copy in memory is a moment behind: a caller who has just removed a node or moved a shard
    // would not see the change.
    let registry = core.registry_for_reports().await;
    let own = own_status(core, guard, placement);
    let others = core.known_nodes(&registry).into_values().filter(|record| record.id != core.node);
    let answers = join_all(others.map(|record| ask(core, record))).await;
    let mut status = combine(own, answers);
    for node in &mut status.nodes {
        node.zone = registry.zones.get(&node.record.id).map(|zone| zone.name().to_owned());
    }
    status
}

pub(crate) async fn leader(
    core: &Core,
    _: Caller,
    GetLeader { group }: GetLeader,
) -> Result<Option<(Term, NodeId)>, RequestError> {
    let replica = core.host.group(group).filter(|group| group.hears_majority());
    let metrics = replica.map(|group| group.metrics());
    Ok(metrics.and_then(|metrics| Some((metrics.term, metrics.leader?))))
}

pub(crate) async fn ailments(
    core: &Core,
    health: &Health,
    caller: Caller,
    request: GetAilments,
) -> Result<Vec<(NodeId, Vec<Ailment>)>, RequestError> {
    let mut all = remote::request_all(core, core.nodes_to_ask(caller), &request).await.concat();
    all.push((core.node, health.ailments(core)));
    all.sort_by_key(|(node, _)| *node);
    Ok(all)
}

fn own_status(core: &Core, guard: &DiskGuard, placement: &PlacementState) -> ClusterStatus {
    let node = NodeStatus {
        record: core.record(),
        state: NodeState::Online,
        version: Some(VERSION.to_owned()),
        disk_used_percent: guard.measured_percent(),
        zone: None,
    };
    let held = core.host.groups();
    let groups = held.iter().map(|group| GroupStatus { metrics: group.metrics() }).collect();
    let shards = core.topology().map(|topology| ShardMap::from(&*topology));
    let placed =
        core.leads_meta().then(|| placement.result.lock().status_at(core.registry().revision));
    let placement = with_log_conflicts(placed, held.iter().flat_map(log_conflicts));
    ClusterStatus { cluster: core.cluster, nodes: vec![node], groups, shards, placement }
}

/// The conflicts between the logs of replicas that an operator has to resolve, as this node knows.
fn log_conflicts(group: &Arc<Group>) -> Vec<String> {
    let all = group.log_conflicts().into_iter();
    all.map(|(node, problem)| format!("{}: node {node}: {problem}", group.id())).collect()
}

/// Adds log conflicts, which need an operator, to the blocked steps of placement.
fn with_log_conflicts(
    placement: Option<PlacementStatus>,
    told: impl Iterator<Item = String>,
) -> Option<PlacementStatus> {
    let mut told = told.peekable();
    if told.peek().is_none() {
        return placement;
    }
    let mut placement = placement.unwrap_or_default();
    placement.blocked.extend(told);
    placement.blocked.truncate(PLACEMENT_LINES_MAX);
    Some(placement)
}

/// A node, and its status if it answers.
type NodeAnswer = (NodeRecord, Option<ClusterStatus>);

async fn ask(core: &Core, record: NodeRecord) -> NodeAnswer {
    // Clients would connect to the addresses in a status.
    if core.directory.is_hidden(record.id) {
        return (NodeRecord { addresses: Vec::new(), ..record }, None);
    }
    let request = ClientRequest::Control(ControlRequest::Status);
    let answer = core.links.call(&PeerAddress::from(&record), request, ANSWER_TIMEOUT).await;
    let status = match answer {
        Ok(ClientResponse::Control(Ok(ControlResponse::Status(status)))) => Some(*status),
        Ok(other) => {
            tracing::debug!(node = %record.id, ?other, "a node gave no status");
            None
        }
        Err(error) => {
            tracing::debug!(node = %record.id, %error, "a node did not answer");
            None
        }
    };
    (record, status)
}

/// Combines the answers: each node by its own status, each group by its leader.
fn combine(own: ClusterStatus, answers: Vec<NodeAnswer>) -> ClusterStatus {
    let mut groups: BTreeMap<GroupId, GroupMetrics> =
        own.groups.into_iter().map(|group| (group.metrics.group, group.metrics)).collect();
    let (mut nodes, mut shards, mut placement) = (own.nodes, own.shards, own.placement);
    for (record, status) in answers {
        let told = status.as_ref().and_then(|status| status.shards.clone());
        let epoch = |map: &Option<ShardMap>| map.as_ref().map(|map| map.epoch);
        if epoch(&told) > epoch(&shards) {
            shards = told;
        }
        placement = merge_placement(placement, status.as_ref());
        let found = status.as_ref().and_then(|s| s.nodes.first()).cloned();
        nodes.push(found.map_or_else(
            || offline(record.clone()),
            |node| NodeStatus { record: record.clone(), ..node },
        ));
        for GroupStatus { metrics } in status.into_iter().flat_map(|status| status.groups) {
            match groups.get(&metrics.group) {
                Some(known) if !is_newer_leader(&metrics, known) => {}
                _ => {
                    groups.insert(metrics.group, metrics);
                }
            }
        }
    }
    nodes.sort_by_key(|node| node.record.id);
    let groups = groups.into_values().map(|metrics| GroupStatus { metrics }).collect();
    ClusterStatus { cluster: own.cluster, nodes, groups, shards, placement }
}

/// Merges placement: the leader of the meta group reports it, other nodes only their log conflicts.
fn merge_placement(
    known: Option<PlacementStatus>,
    status: Option<&ClusterStatus>,
) -> Option<PlacementStatus> {
    let Some((status, told)) = status.and_then(|status| Some((status, status.placement.clone()?)))
    else {
        return known;
    };
    let leads_meta = status.groups.iter().any(|GroupStatus { metrics }| {
        metrics.group == GroupId::META && metrics.role == GroupRole::Leader
    });
    match (known, leads_meta) {
        (Some(known), true) => with_log_conflicts(Some(told), known.blocked.into_iter()),
        (known, false) => with_log_conflicts(known, told.blocked.into_iter()),
        (None, true) => Some(told),
    }
}

fn offline(record: NodeRecord) -> NodeStatus {
    let (state, version) = (NodeState::Offline, None);
    NodeStatus { record, state, version, disk_used_percent: None, zone: None }
}

/// Whether the metrics are of a leader, and of a later term than those of a known leader.
fn is_newer_leader(metrics: &GroupMetrics, known: &GroupMetrics) -> bool {
    let leads = |metrics: &GroupMetrics| metrics.role == GroupRole::Leader;
    leads(metrics) && (!leads(known) || metrics.term > known.term)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;
    use aspen_core::{ClusterId, EndpointKey, Revision};

    fn record(id: u64) -> NodeRecord {
        NodeRecord { id: NodeId::new(id), endpoint: EndpointKey::new([0; 32]), addresses: vec![] }
    }

    fn status(id: u64, role: GroupRole, term: u64) -> ClusterStatus {
        let metrics = GroupMetrics {
            group: GroupId::META,
            node: NodeId::new(id),
            role,
            term: Term::new(term),
            leader: None,
            last_log: None,
            committed: None,
            applied: None,
            snapshot: None,
            purged: None,
            revision: Revision::ZERO,
            voters: vec![],
            learners: vec![],
            replication: BTreeMap::new(),
        };
        let node = NodeStatus { state: NodeState::Online, ..offline(record(id)) };
        ClusterStatus {
            cluster: ClusterId::new([0; 16]),
            nodes: vec![node],
            groups: vec![GroupStatus { metrics }],
            shards: None,
            placement: None,
        }
    }

    #[test]
    fn a_group_is_described_by_its_latest_leader() {
        let own = status(2, GroupRole::Leader, 3);
        let answers = vec![
            (record(1), Some(status(1, GroupRole::Follower, 9))),
            (record(4), Some(status(4, GroupRole::Leader, 4))),
            (record(3), None),
        ];
        let combined = combine(own, answers);
        assert_eq!(combined.groups.len(), 1);
        assert_eq!(combined.groups[0].metrics.node, NodeId::new(4));
        let states: Vec<_> =
            combined.nodes.iter().map(|node| (node.record.id.get(), node.state)).collect();
        let (on, off) = (NodeState::Online, NodeState::Offline);
        assert_eq!(states, [(1, on), (2, on), (3, off), (4, on)]);
    }
}
