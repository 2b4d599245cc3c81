//! Storage for what a node learns of its peers.

use aspen_core::NodeRecord;
use aspen_core::capability::Capabilities;
use aspen_net::Ticket;
use async_trait::async_trait;

/// Keeps the known peers and the clients' ticket beyond the process. Losing them costs time, never
/// data: a node whose peers are lost waits until one of them contacts it.
#[async_trait]
pub trait PeerSink: Send + Sync + 'static {
    /// Keeps the peers for the next run.
    async fn save_peers(&self, peers: Vec<NodeRecord>);

    /// Keeps a ticket that names every node now known; answers whether that worked. It is offered
    /// again until it did.
    async fn save_ticket(&self, ticket: Ticket) -> bool;

    /// Stores the capabilities that the cluster has enabled, so that a version that lacks one
    /// refuses to open the node's files. Returns whether that worked; it is retried until it does.
    async fn save_capabilities(&self, _enabled: Capabilities) -> bool {
        true
    }
}
