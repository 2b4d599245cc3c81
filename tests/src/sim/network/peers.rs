//! The messages of consensus.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::progress::Progress;
use aspen_core::{
    Lane, MESSAGE_BYTES_MAX, NodeId, PeerRejection, PeerRequest, Transport, TransportError, codec,
    runtime,
};
use async_trait::async_trait;
use bytes::Bytes;
use tokio::sync::oneshot;

use super::letter::Answer;
use super::{Kind, Party, SimNetwork};

/// One node's way to its peers.
pub(crate) struct PeerTransport {
    pub(crate) network: Arc<SimNetwork>,
    pub(crate) node: NodeId,
}

/// What a node answers to a peer.
pub(super) type PeerAnswer = Result<Bytes, PeerRejection>;

#[async_trait]
impl Transport for PeerTransport {
    async fn call(
        &self,
        target: NodeId,
        lane: Lane,
        request: PeerRequest,
        timeout: Duration,
    ) -> Result<Bytes, TransportError> {
        // Progress does not extend the timeout of a plain call.
        let progress = Progress::until(runtime::now());
        self.transfer(target, lane, request, timeout, &progress).await
    }

    async fn transfer(
        &self,
        target: NodeId,
        _lane: Lane,
        request: PeerRequest,
        timeout: Duration,
        progress: &Progress,
    ) -> Result<Bytes, TransportError> {
        let len = request.payload.len();
        if len > MESSAGE_BYTES_MAX {
            return Err(TransportError::TooLarge { len });
        }
        if !self.network.knows_peer(self.node, target) {
            return Err(unreachable(target, "no member of that id is known"));
        }
        let kind = Kind::Peer(kind_of(&request));
        let bytes = codec::encode(&request).map_err(|error| unreachable(target, &error))?;
        let answer = self.network.send(Party::Node(self.node), target, kind, bytes, progress);
        let late = TransportError::Timeout { node: target, timeout_ms: timeout.as_millis() as u64 };
        match progress.timeout(timeout, answered(answer)).await {
            Err(_) => Err(late),
            Ok(Answer::NobodyThere) => Err(unreachable(target, "connection refused")),
            Ok(Answer::Bytes(bytes)) => match codec::decode::<PeerAnswer>(&bytes) {
                Ok(Ok(answer)) => Ok(answer),
                Ok(Err(rejection)) => Err(TransportError::Rejected { node: target, rejection }),
                Err(_) => Err(late),
            },
        }
    }
}

/// Returns a message's kind, without the bit that says that it names incarnations.
pub(super) fn kind_of(request: &PeerRequest) -> u8 {
    request.kind & 0x7f
}

/// Waits for an answer, for ever when none can come: that shows only in the time that passes.
async fn answered(answer: oneshot::Receiver<Answer>) -> Answer {
    match answer.await {
        Ok(answer) => answer,
        Err(_) => std::future::pending().await,
    }
}

fn unreachable(node: NodeId, detail: impl ToString) -> TransportError {
    TransportError::Unreachable { node, detail: detail.to_string() }
}
