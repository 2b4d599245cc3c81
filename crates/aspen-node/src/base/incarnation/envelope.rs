//! Messages of consensus that name the incarnations of their sender and their receiver.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::progress::Progress;
use aspen_core::{
    Lane, NodeId, PeerHandler, PeerRejection, PeerRequest, Transport, TransportError, runtime,
};
use async_trait::async_trait;
use bytes::Bytes;

use super::IncarnationGuard;
use super::greeting::NO_GROUP;
use super::lineage::IncarnationId;
use crate::base::millis;

/// Added to the kind of a message whose payload starts with a [`header`].
const ENVELOPED: u8 = 0x80;

const NOT_GREETED: &str = "the message names an unknown incarnation";

fn header(from: IncarnationId, to: IncarnationId) -> [u8; 16] {
    (u128::from(to.0) << 64 | u128::from(from.0)).to_le_bytes()
}

impl IncarnationGuard {
    /// Returns the message as a peer takes it, or `None` if the peer was never greeted.
    fn seal(&self, peer: NodeId, request: &PeerRequest) -> Option<PeerRequest> {
        debug_assert!(request.kind < ENVELOPED);
        let header = header(self.lineage.current().id, self.accepted(peer)?);
        let payload = [&header[..], &request.payload].concat().into();
        Some(PeerRequest { group: request.group, kind: request.kind | ENVELOPED, payload })
    }

    /// Sends a message, and again after a greeting if the peer did not take it.
    async fn send<F: Future<Output = Result<Bytes, TransportError>>>(
        &self,
        peer: NodeId,
        request: PeerRequest,
        timeout: Duration,
        send: impl Fn(PeerRequest) -> F,
    ) -> Result<Bytes, TransportError> {
        self.require_unrefused(peer)?;
        if let Some(sealed) = self.seal(peer, &request) {
            match send(sealed).await {
                Err(TransportError::Rejected {
                    rejection: PeerRejection::Unavailable(reason),
                    ..
                }) if reason == NOT_GREETED => {}
                answer => return answer,
            }
        }
        let late = || TransportError::Timeout { node: peer, timeout_ms: millis(timeout) };
        runtime::timeout(timeout, self.greet(peer)).await.map_err(|_| late())??;
        send(self.seal(peer, &request).ok_or_else(late)?).await
    }
}

#[async_trait]
impl Transport for IncarnationGuard {
    async fn call(
        &self,
        target: NodeId,
        lane: Lane,
        request: PeerRequest,
        timeout: Duration,
    ) -> Result<Bytes, TransportError> {
        let send = |request| self.transport.call(target, lane, request, timeout);
        self.send(target, request, timeout, send).await
    }

    async fn transfer(
        &self,
        target: NodeId,
        lane: Lane,
        request: PeerRequest,
        timeout: Duration,
        progress: &Progress,
    ) -> Result<Bytes, TransportError> {
        let send = |request| self.transport.transfer(target, lane, request, timeout, progress);
        self.send(target, request, timeout, send).await
    }

    fn is_connected(&self, target: NodeId) -> bool {
        self.transport.is_connected(target)
    }
}

/// Passes on the messages of accepted incarnations.
pub(crate) struct GuardedHandler {
    pub(crate) guard: Arc<IncarnationGuard>,
    pub(crate) handler: Arc<dyn PeerHandler>,
}

#[async_trait]
impl PeerHandler for GuardedHandler {
    async fn handle(&self, from: NodeId, mut request: PeerRequest) -> Result<Bytes, PeerRejection> {
        let Self { guard, handler } = self;
        if guard.refusal().is_some() {
            return Err(PeerRejection::Unavailable("a copied directory has stopped".to_owned()));
        }
        if request.group == NO_GROUP {
            return guard.answer(from, &request).await;
        }
        let not_greeted = || PeerRejection::Unavailable(NOT_GREETED.into());
        if request.kind & ENVELOPED == 0 {
            guard.report_old_version(from);
            return Err(not_greeted());
        }
        let expected = guard.accepted(from).map(|id| header(id, guard.lineage.current().id));
        let header =
            expected.filter(|it| request.payload.starts_with(it)).ok_or_else(not_greeted)?;
        request.payload = request.payload.slice(header.len()..);
        request.kind -= ENVELOPED;
        handler.handle(from, request).await
    }
}
