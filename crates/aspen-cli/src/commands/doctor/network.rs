//! Checks which nodes `aspen doctor` reaches from its own machine.

use std::fmt;
use std::time::Duration;

use aspen_client::{CallError, ConnectError, PeerAddress, PeerPath, probe_nodes};
use aspen_core::{ClusterStatus, NodeId, NodeState};
use serde_json::{Value as Json, json};

use super::finding::{Finding, Severity};
use crate::outage::OutageProbe;
use crate::text;

/// Enough to connect at a round trip of 2 s, or to find a direct path through NATs.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// How this machine reaches a node.
pub(super) struct Route {
    node: NodeId,
    path: Result<PeerPath, CallError>,
}

/// Connects to every node that is not offline. Another check reports those that are.
pub(super) async fn routes(
    probe: &OutageProbe,
    status: &ClusterStatus,
) -> Result<Vec<Route>, ConnectError> {
    let running = status.nodes.iter().filter(|node| node.state != NodeState::Offline);
    let (ids, peers): (Vec<_>, Vec<_>) =
        running.map(|node| (node.record.id, PeerAddress::from(&node.record))).unzip();
    let paths = Box::pin(probe_nodes(&probe.ticket, &probe.options, &peers, PROBE_TIMEOUT)).await?;
    Ok(ids.into_iter().zip(paths).map(|(node, path)| Route { node, path }).collect())
}

impl Route {
    pub(super) fn finding(&self) -> Option<Finding> {
        let Err(CallError::Unreachable(cause)) = &self.path else { return None };
        let (node, cause) = (self.node, text::escape(cause.as_bytes()));
        let problem = format!("node {node} is running, but this machine cannot reach it: {cause}");
        let action = "clients must reach every node; allow UDP to its port, set its `advertise` to \
                      an address that works from here, or use a relay";
        Some(Severity::Warning.of("no_route", problem, action))
    }

    pub(super) fn to_json(&self) -> Json {
        match &self.path {
            Ok(path) => json!({
                "node": self.node,
                "path": if path.is_relayed { "relay" } else { "direct" },
                "address": path.address,
                "rtt_ms": path.rtt.as_millis(),
            }),
            Err(error) => json!({"node": self.node, "path": "none", "error": error.to_string()}),
        }
    }
}

impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {}: ", self.node)?;
        match &self.path {
            Ok(path) => {
                let how = if path.is_relayed { "through the relay" } else { "directly at" };
                write!(f, "reached {how} {} ({} ms)", path.address, path.rtt.as_millis())
            }
            Err(CallError::Unreachable(_)) => f.write_str("not reached"),
            Err(error) => f.write_str(&text::escape(error.to_string().as_bytes())),
        }
    }
}
