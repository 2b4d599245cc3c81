//! A node's network when it has no socket, or when a test blocks some of its peers.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use aspen_core::request::access::{CookieReport, TicketRecord};
use aspen_core::runtime::progress::Progress;
use aspen_core::{
    ClientRequest, ClientResponse, EndpointKey, JoinReply, JoinRequest, Lane, NodeId, NodeRecord,
    PeerRequest, Rights, Transport, TransportError,
};
use aspen_net::{
    CallError, ClusterUnknown, Grant, JoinError, NetMetrics, NodeNet, PeerAddress, RateLimited,
};
use async_trait::async_trait;
use bytes::Bytes;

use crate::compose::Links;

const UNREACHABLE: &str = "this node is offline, or its firewall blocks the peer";

/// Blocks what a node sends to some of its peers, to test partitions. Clones share the rules.
#[derive(Clone, Debug, Default)]
pub struct Firewall(Arc<RwLock<BTreeMap<NodeId, EndpointKey>>>);

impl Firewall {
    /// Blocks exactly these peers, replacing the previous rules.
    pub fn block<'a>(&self, peers: impl IntoIterator<Item = &'a NodeRecord>) {
        let blocked = peers.into_iter().map(|peer| (peer.id, peer.endpoint)).collect();
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = blocked;
    }

    fn blocks(&self, is_peer: impl Fn(NodeId, EndpointKey) -> bool) -> bool {
        let blocked = self.0.read().unwrap_or_else(PoisonError::into_inner);
        blocked.iter().any(|(node, key)| is_peer(*node, *key))
    }
}

/// How a node uses the network.
#[derive(Clone, Debug, Default)]
pub(crate) enum NetworkMode {
    #[default]
    Open,
    Offline,
    Private,
    Filtered(Firewall),
}

/// [`Links`] and [`Transport`] that reach only some peers, or none.
pub(crate) struct RestrictedNet {
    /// This node while it has no network.
    offline: NodeRecord,
    net: RwLock<Option<Arc<NodeNet>>>,
    firewall: Firewall,
}

impl RestrictedNet {
    pub(crate) fn offline(id: NodeId, endpoint: EndpointKey) -> Arc<Self> {
        let offline = NodeRecord { id, endpoint, addresses: Vec::new() };
        Arc::new(Self { offline, net: RwLock::default(), firewall: Firewall::default() })
    }

    pub(crate) fn filtered(net: Arc<NodeNet>, firewall: Firewall) -> Arc<Self> {
        Arc::new(Self { offline: net.record(), net: RwLock::new(Some(net)), firewall })
    }

    /// Lets go of the network, so that clients that outlive the node do not keep its port.
    pub(crate) fn disconnect(&self) {
        self.net.write().unwrap_or_else(PoisonError::into_inner).take();
    }

    fn net(&self) -> Option<Arc<NodeNet>> {
        self.net.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns the network, unless the peer is blocked.
    fn to(&self, is_peer: impl Fn(NodeId, EndpointKey) -> bool) -> Option<Arc<NodeNet>> {
        self.net().filter(|_| !self.firewall.blocks(is_peer))
    }

    fn transport_to(&self, target: NodeId) -> Result<Arc<dyn Transport>, TransportError> {
        let blocked = || TransportError::Unreachable { node: target, detail: UNREACHABLE.into() };
        Ok(self.to(|node, _| node == target).ok_or_else(blocked)?.transport())
    }

    fn to_address(&self, peer: &PeerAddress) -> Result<Arc<NodeNet>, String> {
        self.to(|_, key| key == peer.endpoint).ok_or_else(|| UNREACHABLE.to_owned())
    }
}

#[async_trait]
impl Links for RestrictedNet {
    fn record(&self) -> NodeRecord {
        self.net().map_or_else(|| self.offline.clone(), |net| net.record())
    }

    fn peer_online(&self, peer: NodeId) -> bool {
        peer == self.offline.id
            || self.to(|node, _| node == peer).is_some_and(|net| net.peer_online(peer))
    }

    fn set_peers(&self, peers: Vec<NodeRecord>) {
        if let Some(net) = self.net() {
            net.set_peers(peers);
        }
    }

    fn look_also_at(&self, peers: &[PeerAddress]) {
        if let Some(net) = self.net() {
            net.look_also_at(peers);
        }
    }

    async fn call(
        &self,
        peer: &PeerAddress,
        request: ClientRequest,
        timeout: Duration,
    ) -> Result<ClientResponse, CallError> {
        let net = self.to_address(peer).map_err(CallError::Unreachable)?;
        net.call(peer, request, timeout).await
    }

    async fn join(
        &self,
        peer: &PeerAddress,
        request: JoinRequest,
        timeout: Duration,
    ) -> Result<JoinReply, JoinError> {
        let net = self.to_address(peer).map_err(JoinError::Unreachable)?;
        net.join(peer, request, timeout).await
    }

    fn issue_grant(&self, rights: Rights, ttl_ms: Option<u64>) -> Result<Grant, ClusterUnknown> {
        self.net().ok_or(ClusterUnknown)?.issue_grant(rights, ttl_ms)
    }

    fn metrics(&self) -> NetMetrics {
        self.net().map(|net| net.metrics()).unwrap_or_default()
    }

    fn is_relayed(&self, node: NodeId) -> bool {
        self.net().is_some_and(|net| net.is_relayed(node))
    }

    fn named_grant(&self, ticket: &TicketRecord) -> Option<Grant> {
        self.net()?.named_grant(ticket)
    }

    fn cookie_report(&self) -> Option<CookieReport> {
        Some(self.net()?.cookie_report())
    }

    fn rate_limited(&self) -> RateLimited {
        self.net().map(|net| net.rate_limited()).unwrap_or_default()
    }
}

#[async_trait]
impl Transport for RestrictedNet {
    async fn call(
        &self,
        target: NodeId,
        lane: Lane,
        request: PeerRequest,
        timeout: Duration,
    ) -> Result<Bytes, TransportError> {
        self.transport_to(target)?.call(target, lane, request, timeout).await
    }

    async fn transfer(
        &self,
        target: NodeId,
        lane: Lane,
        request: PeerRequest,
        timeout: Duration,
        progress: &Progress,
    ) -> Result<Bytes, TransportError> {
        self.transport_to(target)?.transfer(target, lane, request, timeout, progress).await
    }

    fn is_connected(&self, target: NodeId) -> bool {
        self.transport_to(target).is_ok_and(|transport| transport.is_connected(target))
    }
}
