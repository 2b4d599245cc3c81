//! Recent failures of calls, which explain why a request did not reach its node.

use std::time::Duration;

use aspen_core::{EndpointKey, NodeId, runtime};
use aspen_net::{CallError, PeerAddress};

use super::Routes;

/// How long a failure is reported. A leader that stays unreachable is tried again within this time.
const FAILURE_LIFETIME: Duration = Duration::from_secs(5);

impl Routes {
    pub(super) fn remember_failure(&self, peer: EndpointKey, error: &CallError) {
        let failures = &mut self.table.lock().failures;
        failures.retain(|_, (at, _)| runtime::elapsed(*at) < FAILURE_LIFETIME);
        // A timeout says less than any earlier failure.
        if !error.is_timeout() || !failures.contains_key(&peer) {
            failures.insert(peer, (runtime::now(), error.clone()));
        }
    }

    /// Describes the last call to a node that failed, if it was recent.
    pub(crate) fn recent_failure(&self, node: NodeId) -> Option<String> {
        let table = self.table.lock();
        let endpoint = table.endpoint_of(node)?;
        let ((at, error), peer) = table.failures.get(&endpoint).zip(table.peers.get(&endpoint))?;
        (runtime::elapsed(*at) < FAILURE_LIFETIME)
            .then(|| describe(Some(node), &peer.address, error))
    }

    /// Describes the most recent call to any node that failed.
    pub(crate) fn latest_failure(&self) -> Option<String> {
        let table = self.table.lock();
        let (endpoint, (at, error)) = table.failures.iter().max_by_key(|(_, (at, _))| *at)?;
        let peer = table.peers.get(endpoint)?;
        (runtime::elapsed(*at) < FAILURE_LIFETIME)
            .then(|| describe(peer.node, &peer.address, error))
    }

    /// Describes a failed call, with the node and its addresses.
    pub(crate) fn describe_failure(&self, peer: &PeerAddress, error: &CallError) -> String {
        let node = self.table.lock().peers.get(&peer.endpoint).and_then(|known| known.node);
        describe(node, peer, error)
    }
}

/// A ticket has no node ids, so `node` is unknown until some node has answered.
fn describe(node: Option<NodeId>, peer: &PeerAddress, error: &CallError) -> String {
    let (error, addresses) = (error.to_string(), peer.texts());
    let needs_addresses = addresses.first().is_some_and(|first| !error.contains(first));
    match (node, needs_addresses.then(|| addresses.join(", "))) {
        (Some(node), Some(addresses)) => format!("node {node} at {addresses}: {error}"),
        (Some(node), None) => format!("node {node}: {error}"),
        (None, Some(addresses)) => format!("the node at {addresses}: {error}"),
        (None, None) => error,
    }
}
