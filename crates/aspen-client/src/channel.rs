//! Channel: the transport of requests to nodes.

use std::time::Duration;

use aspen_core::request::{EncodedRequest, EncodedResponse, RequestError};
use aspen_core::{ClientRequest, ClientResponse, GroupId, ReadReply, ReadRequest};
#[cfg(not(madsim))]
use aspen_net::ClientNet;
use aspen_net::{CallError, PeerAddress};
use async_trait::async_trait;

/// Carries one request to one node and its answer back.
///
/// `aspen_net::ClientNet` is the real one. An implementation may batch concurrent calls, must not
/// retry, and must return [`CallError::Unreachable`] only when the request certainly never arrived:
/// the client derives from it whether a write may have happened.
#[async_trait]
pub trait Channel: Send + Sync + 'static {
    /// Sends `request` to `peer` and waits for the answer, at most `timeout`.
    ///
    /// # Errors
    /// See [`CallError`].
    async fn call(
        &self,
        peer: &PeerAddress,
        request: ClientRequest,
        timeout: Duration,
    ) -> Result<ClientResponse, CallError>;

    /// The same for a request of the open set.
    ///
    /// # Errors
    /// See [`CallError`].
    async fn request(
        &self,
        _peer: &PeerAddress,
        _request: EncodedRequest,
        _timeout: Duration,
    ) -> Result<EncodedResponse, CallError> {
        Ok(Err(RequestError::not_carried("Channel::request")))
    }

    /// Answers a read at once, if a node in this process can. With `None` the read is sent.
    fn read_now(&self, _group: GroupId, _request: &ReadRequest) -> Option<ReadReply> {
        None
    }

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

    async fn request(
        &self,
        peer: &PeerAddress,
        request: EncodedRequest,
        timeout: Duration,
    ) -> Result<EncodedResponse, CallError> {
        ClientNet::request(self, peer, request, timeout).await
    }

    async fn close(&self) {
        ClientNet::close(self).await;
    }
}
