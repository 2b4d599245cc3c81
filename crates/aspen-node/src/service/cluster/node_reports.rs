//! Reports of load and latencies, collected from all nodes.

use aspen_core::pacing::ClusterLatencies;
use aspen_core::request::RequestError;
use aspen_core::request::growth::GetLatencies;
use aspen_core::{
    Caller, ClientRequest, ClientResponse, ControlRequest, ControlResponse, GroupId, GroupLoad,
    NodeId, NodeReport, runtime,
};
use futures_util::future::{join, join_all};

use crate::base::core::Core;
use crate::base::peers::remote;
use crate::disk::guard::DiskGuard;

/// The reports for a caller. Another node gets only this node's: it asks all nodes.
pub(crate) async fn collect(core: &Core, guard: &DiskGuard, caller: Caller) -> Vec<NodeReport> {
    let others = join_all(core.nodes_to_ask(caller).into_iter().map(|node| ask(core, node)));
    let (own, others) = join(own_report(core, guard), others).await;
    let mut reports: Vec<NodeReport> = others.into_iter().flatten().chain([own]).collect();
    reports.sort_by_key(|report| report.node);
    reports
}

async fn ask(core: &Core, node: NodeId) -> Option<NodeReport> {
    let asked_ms = runtime::unix_time_ms();
    let answer =
        remote::ask(core, node, ClientRequest::Control(ControlRequest::NodeReports)).await?;
    let ClientResponse::Control(Ok(ControlResponse::NodeReports(mut reports))) = answer else {
        return None;
    };
    let report = reports.pop()?;
    // The other clock was read at some time between the question and the answer.
    let nearest_ms = report.time_ms.max(asked_ms).min(runtime::unix_time_ms());
    let clock_offset_ms = report.time_ms.wrapping_sub(nearest_ms).cast_signed();
    Some(NodeReport { clock_offset_ms, ..report })
}

async fn own_report(core: &Core, guard: &DiskGuard) -> NodeReport {
    let groups = led_groups(core, guard).await;
    let nodes = core.directory.all();
    let peers = || nodes.iter().map(|record| record.id);
    NodeReport {
        node: core.node,
        uptime_ms: runtime::now().saturating_duration_since(core.counters.started).as_millis()
            as u64,
        time_ms: runtime::unix_time_ms(),
        clock_offset_ms: 0,
        requests: core.counters.requests.data_latencies(),
        syncs: core
            .counters
            .log
            .upgrade()
            .map(|log| log.commit_durations().into())
            .unwrap_or_default(),
        disconnected_peers: peers().filter(|node| !core.links.peer_online(*node)).collect(),
        relayed_peers: peers().filter(|node| core.links.is_relayed(*node)).collect(),
        groups,
    }
}

async fn led_groups(core: &Core, guard: &DiskGuard) -> Vec<GroupLoad> {
    let led = core.host.groups().into_iter().filter(|group| group.leader() == Some(core.node));
    let led: Vec<GroupId> = led.map(|group| group.id()).collect();
    let sizes = guard.state_sizes(led.clone()).await;
    let load = |group| GroupLoad {
        group,
        state_bytes: sizes.get(&group).copied().unwrap_or(0),
        writes_per_s: core.counters.proposals.per_s(group),
    };
    led.into_iter().map(load).collect()
}

pub(crate) async fn latencies(
    core: &Core,
    caller: Caller,
    request: GetLatencies,
) -> Result<ClusterLatencies, RequestError> {
    let (ignored, others) = match request {
        GetLatencies::All => (None, core.directory.all()),
        GetLatencies::WithoutCaller => (Some(caller.endpoint), core.directory.all()),
        GetLatencies::Forwarded(client) => (client.filter(|_| core.is_other_node(caller)), vec![]),
    };
    let own = (core.node, core.counters.foreground.report(ignored));
    let others = others.iter().map(|record| record.id).filter(|node| *node != core.node).collect();
    let answers = remote::request_all(core, others, &GetLatencies::Forwarded(ignored)).await;
    Ok(answers.into_iter().flatten().chain([own]).collect())
}
