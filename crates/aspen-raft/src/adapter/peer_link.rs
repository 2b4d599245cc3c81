//! Calls to one replica over [`Transport`], with errors in openraft's terms.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::progress::Progress;
use aspen_core::{GroupId, Lane, NodeId, PeerRequest, Transport, TransportError, runtime};
use bytes::Bytes;
use openraft::RPCTypes;
use openraft::errors::{NetworkError, RPCError, Timeout, Unreachable};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::adapter::types::TypeConfig;
use crate::adapter::wire::Malformed;
use crate::host_metrics::HostCounters;
use crate::peers::message::{self, MessageKind};

pub(super) type RpcResult<T> = Result<T, RPCError<TypeConfig>>;

/// The connection to one node for one group.
#[derive(Clone)]
pub(crate) struct PeerLink {
    pub(super) node: NodeId,
    pub(super) group: GroupId,
    pub(super) target: NodeId,
    pub(super) transport: Arc<dyn Transport>,
    pub(super) counters: Arc<HostCounters>,
    pub(super) replication: Progress,
}

impl PeerLink {
    /// The node at its other end.
    pub(crate) fn target(&self) -> NodeId {
        self.target
    }

    /// The metrics of this node's replicas.
    pub(crate) fn counters(&self) -> &HostCounters {
        &self.counters
    }

    /// Sends a message and decodes its answer.
    pub(crate) async fn ask<Q: Serialize, A: DeserializeOwned>(
        &self,
        lane: Lane,
        kind: MessageKind,
        question: &Q,
        timeout: Duration,
    ) -> RpcResult<A> {
        let payload = message::encode(question).map_err(malformed)?;
        let answer = self.call(lane, kind, payload, timeout, lane == Lane::Bulk).await;
        message::decode(&answer.map_err(|error| self.rpc_error(kind, error))?).map_err(malformed)
    }

    /// Sends an encoded message. One with data times out only if it makes no progress.
    pub(super) async fn call(
        &self,
        lane: Lane,
        kind: MessageKind,
        payload: Bytes,
        timeout: Duration,
        has_data: bool,
    ) -> Result<Bytes, TransportError> {
        let request = PeerRequest { group: self.group, kind: kind as u8, payload };
        let began = runtime::now();
        let answer = if has_data {
            let progress = self.replication.part();
            self.transport.transfer(self.target, lane, request, timeout, &progress).await
        } else {
            self.transport.call(self.target, lane, request, timeout).await
        };
        if lane == Lane::Consensus {
            self.counters.count_message(began, answer.is_ok());
        }
        answer
    }

    /// openraft backs off from a peer that cannot be reached, or holds no replica; after a lost
    /// answer it sends the message again at once.
    pub(super) fn rpc_error(
        &self,
        kind: MessageKind,
        error: TransportError,
    ) -> RPCError<TypeConfig> {
        match error {
            TransportError::Timeout { timeout_ms, .. } => RPCError::Timeout(Timeout {
                action: rpc_type(kind),
                id: self.node.get(),
                target: self.target.get(),
                timeout: Duration::from_millis(timeout_ms),
            }),
            TransportError::Unreachable { .. } | TransportError::Rejected { .. } => {
                RPCError::Unreachable(Unreachable::new(&error))
            }
            TransportError::TooLarge { .. } => RPCError::Network(NetworkError::new(&error)),
        }
    }
}

pub(super) fn malformed(error: Malformed) -> RPCError<TypeConfig> {
    RPCError::Unreachable(Unreachable::new(&error))
}

fn rpc_type(kind: MessageKind) -> RPCTypes {
    match kind {
        MessageKind::Vote | MessageKind::PreVote => RPCTypes::Vote,
        MessageKind::TransferLeader => RPCTypes::TransferLeader,
        MessageKind::Append
        | MessageKind::PipelinedAppend
        | MessageKind::ReadIndex
        | MessageKind::ReadIndexWithVote
        | MessageKind::ApplyRate
        | MessageKind::Survey
        | MessageKind::Time => RPCTypes::AppendEntries,
        MessageKind::SnapshotBegin
        | MessageKind::SnapshotAnyOrder
        | MessageKind::SnapshotChunk
        | MessageKind::SnapshotFinish
        | MessageKind::Digest
        | MessageKind::Repair => RPCTypes::InstallSnapshot,
    }
}
