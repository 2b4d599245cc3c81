//! Channel: the transport of requests to nodes.

use std::time::Duration;

use aspen_core::{ClientRequest, ClientResponse, GroupId, ReadReply, ReadRequest};
#[cfg(not(madsim))]
use aspen_net::ClientNet;
use aspen_net::{CallError, PeerAddress};
use async_trait::async_trait;

/// A transport that sends one request to one node and returns its response.
///
/// `aspen_net::ClientNet` is the network implementation. An implementation may batch concurrent
/// calls and must not retry. It must return [`CallError::Unreachable`] only if the request
/// definitely never arrived, because the client relies on this to decide whether a write may have
/// been applied.
#[async_trait]
pub trait Channel: Send + Sync + 'static {
    /// Sends `request` to `peer` and waits up to `timeout` for the response.
    ///
    /// # Errors
    /// See [`CallError`].
    async fn call(
        &self,
        peer: &PeerAddress,
        request: ClientRequest,
        timeout: Duration,
    ) -> Result<ClientResponse, CallError>;

    /// Serves a read immediately, if a node in this process can. If this returns `None`, the read
    /// is sent as usual.
    fn read_now(&self, _group: GroupId, _request: &ReadRequest) -> Option<ReadReply> {
        None
    }

    /// Has `witness` monitor `peer`, so that the polls of watches end soon after `peer` has died.
    /// Returns when the witness has stopped doing so. By default, a channel needs no witness.
    async fn monitor(&self, _peer: &PeerAddress, _witness: &PeerAddress) {
        std::future::pending().await
    }

    /// Returns when `peer` may know of more than `known` members; by default, at once.
    async fn await_more_members(&self, _peer: &PeerAddress, _known: usize) {}

    /// Closes the channel's connections; later calls fail.
    async fn close(&self) {}
}

#[cfg(not(madsim))]
#[async_trait]
impl Channel for ClientNet {
    async fn call(
        &self,
        peer: &PeerAddress,
        request: ClientRequest,
        timeout: Duration,
    ) -> Result<ClientResponse, CallError> {
        ClientNet::call(self, peer, request, timeout).await
    }

    async fn monitor(&self, peer: &PeerAddress, witness: &PeerAddress) {
        ClientNet::monitor(self, peer, witness).await;
    }

    async fn await_more_members(&self, peer: &PeerAddress, known: usize) {
        ClientNet::await_more_members(self, peer, known).await;
    }

    async fn close(&self) {
        ClientNet::close(self).await;
    }
}
