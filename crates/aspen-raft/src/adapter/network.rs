//! Adapter from openraft's network to [`Transport`].

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::{GroupId, Lane, NodeId, PeerRequest, Transport, TransportError, runtime};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, Stream};
use openraft::errors::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::network::RPCOption;
use openraft::raft::{
    SnapshotResponse, TransferLeaderError, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::adapter::entry_cache::fitting;
use crate::adapter::snapshot_data::SnapshotData;
use crate::adapter::types::{
    AppendRequest, AppendResponse, LogId, Member, Snapshot, TypeConfig, Vote,
};
use crate::adapter::wire::Malformed;
use crate::host_metrics::HostCounters;
use crate::options::RaftOptions;
use crate::peers::append_stream::{self, AppendAnswer};
use crate::peers::commit_notices::CommitNotices;
use crate::peers::follower_acks::{AcksByFollower, FollowerAcks};
use crate::peers::log_conflicts::LogConflicts;
use crate::peers::message::{
    self, AppendMessage, FollowerReply, MessageKind, TransferMessage, TransferReply, VoteMessage,
    VoteReply,
};
use crate::peers::message_checks::{check_answer, check_answered_vote};
use crate::peers::snapshot_sender::SnapshotSender;
use crate::peers::watch_interest::WatchInterest;
use crate::upkeep::retained_log::RetainedLog;

/// How many bytes of entries one message may carry; what remains goes with the next. The rest of a
/// message stays for its framing.
const APPEND_BYTES_MAX: usize = 9 * 1024 * 1024;

const _: () = assert!(APPEND_BYTES_MAX + 512 * 1024 < aspen_core::MESSAGE_BYTES_MAX);
const _: () = assert!(aspen_core::TRANSACTION_BYTES_MAX + 512 * 1024 < APPEND_BYTES_MAX);

type RpcResult<T> = Result<T, RPCError<TypeConfig>>;

/// Makes the peers of one group.
pub(crate) struct PeerFactory {
    pub(crate) node: NodeId,
    pub(crate) group: GroupId,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) options: Arc<RaftOptions>,
    pub(crate) watch_interest: Arc<WatchInterest>,
    pub(crate) retained_log: Arc<RetainedLog>,
    pub(crate) log_conflicts: Arc<LogConflicts>,
    pub(crate) acks_by_follower: AcksByFollower,
    pub(crate) counters: Arc<HostCounters>,
}

impl PeerFactory {
    fn peer(
        &self,
        target: u64,
        append_timeout: Duration,
        follower_acks: Arc<FollowerAcks>,
    ) -> Peer {
        Peer {
            link: PeerLink {
                node: self.node,
                group: self.group,
                target: NodeId::new(target),
                transport: self.transport.clone(),
                counters: self.counters.clone(),
            },
            append_timeout,
            options: self.options.clone(),
            notices: None,
            watch_interest: self.watch_interest.clone(),
            retained_log: self.retained_log.clone(),
            log_conflicts: self.log_conflicts.clone(),
            follower_acks,
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for PeerFactory {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, _node: &Member) -> Peer {
        let follower_acks = self.acks_by_follower.of(target);
        self.peer(target, self.options.append_timeout(), follower_acks)
    }

    /// Heartbeats carry no entries, so a slow answer means that the peer is in trouble. openraft
    /// makes a new follower's heartbeat client before the one for its entries, so its earlier
    /// acknowledgements are forgotten here.
    async fn new_heartbeat_client(&mut self, target: u64, _node: &Member) -> Peer {
        let follower_acks = self.acks_by_follower.reset(target);
        self.peer(target, self.options.vote_timeout(), follower_acks)
    }
}

/// The connection to one node for one group.
#[derive(Clone)]
pub(crate) struct PeerLink {
    node: NodeId,
    group: GroupId,
    target: NodeId,
    transport: Arc<dyn Transport>,
    counters: Arc<HostCounters>,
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
        let answer = self.call(lane, kind, payload, timeout).await?;
        message::decode(&answer).map_err(malformed)
    }

    async fn call(
        &self,
        lane: Lane,
        kind: MessageKind,
        payload: Bytes,
        timeout: Duration,
    ) -> RpcResult<Bytes> {
        let request = PeerRequest { group: self.group, kind: kind as u8, payload };
        let began = runtime::now();
        let answer = self.transport.call(self.target, lane, request, timeout).await;
        if lane == Lane::Consensus {
            self.counters.count_message(began, answer.is_ok());
        }
        answer.map_err(|error| self.rpc_error(kind, error))
    }

    /// openraft backs off from a peer that cannot be reached, or holds no replica; after a lost
    /// answer it sends the message again at once.
    fn rpc_error(&self, kind: MessageKind, error: TransportError) -> RPCError<TypeConfig> {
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

fn malformed(error: Malformed) -> RPCError<TypeConfig> {
    RPCError::Unreachable(Unreachable::new(&error))
}

fn rpc_type(kind: MessageKind) -> RPCTypes {
    match kind {
        MessageKind::Vote | MessageKind::PreVote => RPCTypes::Vote,
        MessageKind::TransferLeader => RPCTypes::TransferLeader,
        MessageKind::Append | MessageKind::ReadIndex => RPCTypes::AppendEntries,
        MessageKind::SnapshotBegin
        | MessageKind::SnapshotChunk
        | MessageKind::SnapshotFinish
        | MessageKind::Digest
        | MessageKind::Repair => RPCTypes::InstallSnapshot,
    }
}

/// openraft's client of one node for one group.
pub(crate) struct Peer {
    link: PeerLink,
    append_timeout: Duration,
    options: Arc<RaftOptions>,
    /// Started when the follower first has watch interest.
    notices: Option<CommitNotices>,
    watch_interest: Arc<WatchInterest>,
    retained_log: Arc<RetainedLog>,
    log_conflicts: Arc<LogConflicts>,
    follower_acks: Arc<FollowerAcks>,
}

impl Peer {
    async fn ask_vote(
        &self,
        kind: MessageKind,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        let question = VoteMessage {
            vote: request.vote.into(),
            last_log: request.last_log_id.map(Into::into),
            leadership_transfer: request.leadership_transfer,
        };
        let timeout = option.soft_ttl().min(self.options.vote_timeout());
        let reply: VoteReply = self.link.ask(Lane::Consensus, kind, &question, timeout).await?;
        let (vote, last_log) = (message::vote_of(reply.vote), reply.last_log.map(Into::into));
        check_answered_vote(&vote, &request.vote).map_err(malformed)?;
        Ok(VoteResponse::new(vote, last_log, reply.granted))
    }

    /// Sends the follower a commit notice if it has watch interest.
    pub(crate) fn notify_commit(&mut self, request: &AppendRequest) {
        if self.watch_interest.is_at(self.link.target) {
            let (link, timeout) = (&self.link, self.options.vote_timeout());
            let notices =
                self.notices.get_or_insert_with(|| CommitNotices::start(link.clone(), timeout));
            notices.send(request.clone());
        }
    }

    /// Checks a follower's answer to entries up to `last` against what it has answered before.
    fn check_append_answer(
        &self,
        response: &AppendResponse,
        request: &AppendRequest,
        last: Option<LogId>,
    ) -> Result<(), Malformed> {
        let (leader, previous) = (request.vote.leader_id, request.prev_log_id);
        check_answer(response, &request.vote, (previous, last))?;
        match response {
            AppendResponse::Success => self.follower_acks.advance(leader, last),
            AppendResponse::PartialSuccess(upto) => self.follower_acks.advance(leader, *upto),
            AppendResponse::Conflict => {
                let lost = self.follower_acks.check_refusal(leader, previous);
                return lost.inspect_err(|problem| {
                    self.log_conflicts.record(self.link.group, self.link.target, &problem.0);
                });
            }
            AppendResponse::HigherVote(_) => {}
        }
        self.log_conflicts.clear(self.link.target);
        Ok(())
    }
}

impl RaftNetworkV2<TypeConfig> for Peer {
    type SnapshotData = SnapshotData;

    /// The timeout is the client's own: openraft's option has the heartbeat interval, in which a
    /// slow disk cannot take many entries.
    async fn append_entries(
        &mut self,
        mut request: AppendRequest,
        _option: RPCOption,
    ) -> RpcResult<AppendResponse> {
        let count = match runtime::buggify("raft-append-one-entry") {
            true => request.entries.len().min(1),
            false => fitting(request.entries.iter(), APPEND_BYTES_MAX).count(),
        };
        let cut = count < request.entries.len();
        request.entries.truncate(count);
        let (kind, message) = (MessageKind::Append, AppendMessage::from(&request));
        let answer = self.link.ask(Lane::Consensus, kind, &message, self.append_timeout);
        let FollowerReply { append: reply, listens } = answer.await?;
        self.watch_interest.report(self.link.target, listens);
        let last = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
        let response = match reply.into() {
            AppendResponse::Success if cut => AppendResponse::PartialSuccess(last),
            response => response,
        };
        self.check_append_answer(&response, &request, last).map_err(malformed)?;
        Ok(response)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, AppendAnswer>, RPCError<TypeConfig>>>
    where
        S: Stream<Item = AppendRequest> + OptionalSend + Unpin + 'static,
    {
        append_stream::stream_append(self, input, option)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        self.ask_vote(MessageKind::Vote, request, option).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        self.ask_vote(MessageKind::PreVote, request, option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let sender =
            SnapshotSender::new(self.link.clone(), self.options.clone(), self.retained_log.clone());
        let last = snapshot.meta.last_log_id;
        let answered = tokio::select! {
            biased;
            closed = cancel => return Err(StreamingError::Closed(closed)),
            sent = sender.send(vote, snapshot) => sent?,
        };
        // openraft counts an installed snapshot as an acknowledgement of the entries in it.
        if answered == vote {
            self.follower_acks.advance(vote.leader_id, last);
        }
        Ok(SnapshotResponse::new(answered))
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<TransferLeaderResponse<TypeConfig>> {
        let question = TransferMessage {
            from: (*request.from_leader()).into(),
            to: *request.to_node_id(),
            last_log: request.last_log_id().map(|id| (*id).into()),
        };
        let (lane, kind) = (Lane::Consensus, MessageKind::TransferLeader);
        let timeout = option.soft_ttl().min(self.options.vote_timeout());
        let reply: TransferReply = self.link.ask(lane, kind, &question, timeout).await?;
        Ok(match reply {
            TransferReply::Accepted => Ok(()),
            TransferReply::VoteChanged(actual) => Err(TransferLeaderError::VoteChanged {
                expected: *request.from_leader(),
                actual: actual.into(),
            }),
            TransferReply::Behind(actual) => Err(TransferLeaderError::LogNotFlushed {
                expected: request.last_log_id().copied(),
                actual: actual.map(Into::into),
            }),
        })
    }
}
