//! [`Links`] over the real network.

use std::time::Duration;

use aspen_core::request::access::{CookieReport, TicketRecord};
use aspen_core::{
    ClientRequest, ClientResponse, JoinReply, JoinRequest, NodeId, NodeRecord, Rights,
};
use aspen_net::{
    CallError, ClusterUnknown, Grant, JoinError, NetMetrics, NodeNet, PeerAddress, RateLimited,
};
use async_trait::async_trait;

use super::links::Links;

#[async_trait]
impl Links for NodeNet {
    fn record(&self) -> NodeRecord {
        NodeNet::record(self)
    }

    fn peer_online(&self, node: NodeId) -> bool {
        NodeNet::peer_online(self, node)
    }

    fn set_peers(&self, peers: Vec<NodeRecord>) {
        NodeNet::set_peers(self, peers);
    }

    fn look_also_at(&self, peers: &[PeerAddress]) {
        NodeNet::look_also_at(self, peers);
    }

    async fn call(
        &self,
        peer: &PeerAddress,
        request: ClientRequest,
        timeout: Duration,
    ) -> Result<ClientResponse, CallError> {
        NodeNet::call(self, peer, request, timeout).await
    }

    async fn join(
        &self,
        peer: &PeerAddress,
        request: JoinRequest,
        timeout: Duration,
    ) -> Result<JoinReply, JoinError> {
        NodeNet::join(self, peer, request, timeout).await
    }

    fn issue_grant(&self, rights: Rights, ttl_ms: Option<u64>) -> Result<Grant, ClusterUnknown> {
        NodeNet::issue_grant(self, rights, ttl_ms)
    }

    fn metrics(&self) -> NetMetrics {
        NodeNet::metrics(self)
    }

    fn is_relayed(&self, node: NodeId) -> bool {
        NodeNet::is_relayed(self, node)
    }

    fn named_grant(&self, ticket: &TicketRecord) -> Option<Grant> {
        NodeNet::named_grant(self, ticket)
    }

    fn cookie_report(&self) -> Option<CookieReport> {
        Some(NodeNet::cookie_report(self))
    }

    fn rate_limited(&self) -> RateLimited {
        NodeNet::rate_limited(self)
    }
}
