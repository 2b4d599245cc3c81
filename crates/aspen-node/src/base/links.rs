//! Network interface of a node, besides the messages of consensus.

use std::time::Duration;

use aspen_core::request::access::{CookieReport, TicketRecord};
use aspen_core::{
    ClientRequest, ClientResponse, JoinReply, JoinRequest, NodeId, NodeRecord, Rights,
};
use aspen_net::{
    CallError, ClusterUnknown, Grant, JoinError, NetMetrics, PeerAddress, RateLimited,
};
use async_trait::async_trait;

/// A node's connections with other nodes, and the addresses and grants that it hands out.
///
/// `aspen_net::NodeNet` is the real one. Messages of consensus travel by
/// [`aspen_core::Transport`]; what arrives from elsewhere is handed to
/// [`crate::compose::ComposedNode::requests`] and [`crate::compose::ComposedNode::peers`] by
/// whoever composed the node.
#[async_trait]
pub trait Links: Send + Sync + 'static {
    /// This node as others reach it. Its id and key never change, its addresses may.
    fn record(&self) -> NodeRecord;

    /// Whether the node answers, as far as is known; always for this node itself.
    fn peer_online(&self, node: NodeId) -> bool;

    /// Replaces the list of members, this node included or not: who may speak to it as a member,
    /// and where to reach them.
    fn set_peers(&self, peers: Vec<NodeRecord>);

    /// Looks for members also at these addresses.
    fn look_also_at(&self, peers: &[PeerAddress]);

    /// Sends a client's request to another node, with all rights, and waits for the answer, at most
    /// `timeout`.
    ///
    /// # Errors
    /// See [`CallError`]: `Unreachable` only when the request surely never arrived.
    async fn call(
        &self,
        peer: &PeerAddress,
        request: ClientRequest,
        timeout: Duration,
    ) -> Result<ClientResponse, CallError>;

    /// Asks a node to register this one.
    ///
    /// # Errors
    /// See [`JoinError`]. Joining is idempotent.
    async fn join(
        &self,
        peer: &PeerAddress,
        request: JoinRequest,
        timeout: Duration,
    ) -> Result<JoinReply, JoinError>;

    /// Makes a grant of `rights` for a ticket; `ttl_ms` of `None` never ends.
    ///
    /// # Errors
    /// [`ClusterUnknown`] before the node has entered a cluster.
    fn issue_grant(&self, rights: Rights, ttl_ms: Option<u64>) -> Result<Grant, ClusterUnknown>;

    /// Returns the grant of a named ticket. It is `None` for a network that does not call
    /// [`aspen_core::RequestHandler::for_ticket`].
    fn named_grant(&self, ticket: &TicketRecord) -> Option<Grant>;

    /// Returns the cookies that the network accepts, if it has any.
    fn cookie_report(&self) -> Option<CookieReport>;

    /// The metrics of the network.
    fn metrics(&self) -> NetMetrics;

    /// Whether the connection with a node goes through a relay.
    fn is_relayed(&self, node: NodeId) -> bool;

    /// How many requests the rate limits of tickets have refused.
    fn rate_limited(&self) -> RateLimited;
}
