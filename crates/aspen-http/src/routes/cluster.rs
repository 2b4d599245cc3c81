//! The caller's rights, and the cluster's status, problems and load.

use std::time::Duration;

use aspen_client::Grant;
use aspen_core::request::contention::GetContendedKeys;
use aspen_core::{ErrorKind, GroupId, KeyRange, LatencyCounts, NodeReport, Rights, runtime};
use aspen_text::Dialect::Http;
use serde_json::json;

use crate::call::Call;
use crate::problem::Result;
use crate::reply::{Reply, object_with};

const LOAD_INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn ticket(call: &Call) -> Result<Reply> {
    // Neither request needs a quorum, so the console can open during an outage.
    let (status, reports) = tokio::join!(call.client().status(), call.client().node_reports());
    let is_scoped = reports.is_err_and(|error| error.kind() == ErrorKind::Denied);
    let has_etcd = status?.groups.iter().any(|group| group.metrics.group == GroupId::ETCD);
    let grant = call.caller.ticket.grant.as_ref();
    let mut json = object_with("namespace", &call.namespace.join(""));
    json["cluster_id"] = call.caller.ticket.cluster.to_string().into();
    json["rights"] = json!(match grant.map(Grant::rights) {
        Some(Rights::Admin) => "admin",
        Some(Rights::Write) => "write",
        Some(Rights::Read) | None => "read",
    });
    json["expires_ms"] = grant.and_then(Grant::expires_ms).into();
    json["scoped"] = is_scoped.into();
    json["etcd"] = (has_etcd && !is_scoped).into();
    Ok(json.into())
}

pub(super) async fn status(call: &Call) -> Result<Reply> {
    let mut status = call.server.diagnostics.status(call.client(), &call.caller.ticket).await?;
    Http.protect_integers(&mut status);
    Ok(status.into())
}

pub(super) async fn doctor(call: &Call) -> Result<Reply> {
    Ok(call.server.diagnostics.findings(call.client(), &call.caller.ticket).await?.into())
}

/// Compares the nodes' counters at two moments.
pub(super) async fn load(call: &Call) -> Result<Reply> {
    let (client, all_keys) = (call.client(), GetContendedKeys { range: KeyRange::all() });
    let (earlier, ()) = tokio::join!(client.node_reports(), runtime::sleep(LOAD_INTERVAL));
    let earlier = earlier?;
    let (later, contended) = tokio::join!(client.node_reports(), client.request(&all_keys));
    let intervals: Vec<_> = later?.iter().filter_map(|report| since(&earlier, report)).collect();
    let rate = |(requests, seconds): &(LatencyCounts, f64)| requests.count() as f64 / seconds;
    let requests: LatencyCounts = intervals.iter().map(|(requests, _)| *requests).sum();
    let latency_ms = |percent| requests.percentile(percent).map(|time| time.as_secs_f64() * 1e3);
    let conflicts = contended.ok().map(|keys| keys.iter().map(|key| key.conflicts).sum::<u64>());
    let load = json!({
        "nodes": intervals.len(),
        "requests_per_s": intervals.iter().map(rate).sum::<f64>(),
        "p50_ms": latency_ms(50),
        "p99_ms": latency_ms(99),
        "conflicts_per_minute": conflicts,
    });
    Ok(load.into())
}

/// Returns a node's requests and the seconds since its earlier report, unless it has restarted.
fn since(earlier: &[NodeReport], report: &NodeReport) -> Option<(LatencyCounts, f64)> {
    let earlier = earlier.iter().find(|earlier| earlier.node == report.node)?;
    let elapsed_ms = report.uptime_ms.checked_sub(earlier.uptime_ms).filter(|ms| *ms > 0)?;
    Some((report.requests.since(&earlier.requests), elapsed_ms as f64 / 1e3))
}
