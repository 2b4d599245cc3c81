//! A node's network when it has no socket, or when a test blocks some of its peers.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use aspen_core::request::{EncodedRequest, EncodedResponse};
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
    Filtered(Firewall),
}

/// [`Links`] and [`Transport`] that reach only some peers, or none.
pub(crate) enum RestrictedNet {
    Offline(NodeRecord),
    Filtered(Arc<NodeNet>, Firewall),
}

impl RestrictedNet {
    pub(crate) fn offline(id: NodeId, endpoint: EndpointKey) -> Arc<Self> {
        Arc::new(Self::Offline(NodeRecord { id, endpoint, addresses: Vec::new() }))
    }

    /// Returns the network, unless the peer is blocked.
    fn to(&self, is_peer: impl Fn(NodeId, EndpointKey) -> bool) -> Option<&NodeNet> {
        match self {
            Self::Filtered(net, firewall) if !firewall.blocks(is_peer) => Some(net),
            _ => None,
        }
    }

    fn to_address(&self, peer: &PeerAddress) -> Result<&NodeNet, String> {
        self.to(|_, key| key == peer.endpoint).ok_or_else(|| UNREACHABLE.to_owned())
    }

    fn net(&self) -> Option<&NodeNet> {
        self.to(|_, _| false)
    }
}

#[async_trait]
impl Links for RestrictedNet {
    fn record(&self) -> NodeRecord {
        match self {
            Self::Offline(record) => record.clone(),
            Self::Filtered(net, _) => net.record(),
        }
    }

    fn peer_online(&self, peer: NodeId) -> bool {
        match self {
            Self::Offline(record) => record.id == peer,
            Self::Filtered(..) => {
                self.to(|node, _| node == peer).is_some_and(|net| net.peer_online(peer))
            }
        }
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
        self.to_address(peer).map_err(CallError::Unreachable)?.call(peer, request, timeout).await
    }

    async fn request(
        &self,
        peer: &PeerAddress,
        request: EncodedRequest,
        timeout: Duration,
    ) -> Result<EncodedResponse, CallError> {
        self.to_address(peer).map_err(CallError::Unreachable)?.request(peer, request, timeout).await
    }

    async fn join(
        &self,
        peer: &PeerAddress,
        request: JoinRequest,
        timeout: Duration,
    ) -> Result<JoinReply, JoinError> {
        self.to_address(peer).map_err(JoinError::Unreachable)?.join(peer, request, timeout).await
    }

    fn issue_grant(&self, rights: Rights, ttl_ms: Option<u64>) -> Result<Grant, ClusterUnknown> {
        self.net().ok_or(ClusterUnknown)?.issue_grant(rights, ttl_ms)
    }

    fn metrics(&self) -> NetMetrics {
        self.net().map(NodeNet::metrics).unwrap_or_default()
    }

    fn is_relayed(&self, node: NodeId) -> bool {
        self.net().is_some_and(|net| net.is_relayed(node))
    }

    fn rate_limited(&self) -> RateLimited {
        self.net().map(NodeNet::rate_limited).unwrap_or_default()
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
        let blocked = || TransportError::Unreachable { node: target, detail: UNREACHABLE.into() };
        let net = self.to(|node, _| node == target).ok_or_else(blocked)?;
        net.transport().call(target, lane, request, timeout).await
    }
}
