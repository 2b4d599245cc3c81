//! Client channel inside the node's own process.

use std::sync::Arc;
use std::time::Duration;

use aspen_client::Channel;
use aspen_core::{
    Caller, ClientRequest, ClientResponse, ControlRequest, GroupId, ReadReply, ReadRequest,
    RequestHandler, Rights, runtime,
};
use aspen_net::{CallError, PeerAddress};
use async_trait::async_trait;

use crate::base::core::Core;
use crate::base::counters::requests::RequestLabel;
use crate::service::Service;

/// Carries the requests of a client in the node's process: to this node by a call, to others over
/// the connections between nodes.
pub(crate) struct LocalChannel {
    core: Arc<Core>,
    service: Arc<Service>,
}

impl LocalChannel {
    /// A channel into a running node.
    pub(crate) fn new(core: Arc<Core>, service: Arc<Service>) -> Self {
        Self { core, service }
    }

    /// Whether this node answers. Another node would take a request for a status, a ticket or the
    /// shards for one of this node itself, not of a client.
    fn is_local(&self, peer: &PeerAddress, request: &ClientRequest) -> bool {
        peer.endpoint == self.core.endpoint
            || matches!(
                request,
                ClientRequest::Control(
                    ControlRequest::Status
                        | ControlRequest::Ticket { .. }
                        | ControlRequest::Shards
                        | ControlRequest::ShardEras
                        | ControlRequest::NodeReports
                        | ControlRequest::ConnectPeer { .. }
                )
            )
    }

    fn unless_hidden<'a>(&self, peer: &'a PeerAddress) -> Result<&'a PeerAddress, CallError> {
        if self.core.directory.is_hidden_key(peer.endpoint) {
            let detail = "it has not accepted this node at its new address yet";
            return Err(CallError::Unreachable(detail.to_owned()));
        }
        Ok(peer)
    }

    fn caller(&self) -> Caller {
        Caller { endpoint: self.core.endpoint, rights: Rights::Admin, expires_ms: None }
    }

    async fn call_locally(
        &self,
        request: ClientRequest,
        timeout: Duration,
    ) -> Result<ClientResponse, CallError> {
        let label = RequestLabel::of(&request);
        let handling = self.service.handle(self.caller(), vec![request]);
        // The response is not sent to the client whose request may have led to this one.
        let handling = aspen_core::runtime::memory::RequestMemory::scope(None, handling);
        let Ok(mut answers) = runtime::timeout(timeout, handling).await else {
            if let Some(label) = label {
                self.core.counters.requests.record_timeout(label, timeout);
            }
            return Err(CallError::Timeout);
        };
        answers.pop().ok_or_else(|| CallError::Lost("the node returned no response".to_owned()))
    }
}

#[async_trait]
impl Channel for LocalChannel {
    fn read_now(&self, group: GroupId, request: &ReadRequest) -> Option<ReadReply> {
        self.service.read_now(group, request)
    }

    async fn call(
        &self,
        peer: &PeerAddress,
        request: ClientRequest,
        timeout: Duration,
    ) -> Result<ClientResponse, CallError> {
        match self.is_local(peer, &request) {
            true => self.call_locally(request, timeout).await,
            false => self.core.links.call(self.unless_hidden(peer)?, request, timeout).await,
        }
    }
}
