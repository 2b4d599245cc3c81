//! Adapter from openraft's network to [`Transport`].

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::Instant;
use aspen_core::{GroupId, Lane, NodeId, Transport, TransportError, runtime};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, Stream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendError, SnapshotResponse, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RaftNetworkFactory, RaftNetworkV2};

use crate::adapter::entry_cache::fitting;
use crate::adapter::log_end::{LogEnd, end_of};
use crate::adapter::peer_link::{PeerLink, RpcResult, malformed};
use crate::adapter::snapshot_data::SnapshotData;
use crate::adapter::types::{
    AppendRequest, AppendResult, LogId, Member, Snapshot, TypeConfig, Vote,
};
use crate::adapter::wire::Malformed;
use crate::health::standing::Standing;
use crate::health::survey::Survey;
use crate::host_metrics::HostCounters;
use crate::options::RaftOptions;
use crate::peers::append_stream::{self, AppendAnswer};
use crate::peers::commit_notices::CommitNotices;
use crate::peers::follower_acks::{AcksByFollower, FollowerAcks};
use crate::peers::log_conflicts::LogConflicts;
use crate::peers::message::{
    self, AppendMessage, AppendReply, FollowerReply, MessageKind, TransferMessage, TransferReply,
    VoteMessage, VoteReply,
};
use crate::peers::message_checks::{check_answer, check_answered_vote};
use crate::peers::snapshot_pacing::SnapshotPacing;
use crate::peers::snapshot_sender::SnapshotSender;
use crate::peers::watch_interest::WatchInterest;
use crate::upkeep::retained_log::RetainedLog;

/// How many bytes of entries one message may carry; what remains goes with the next. The rest of a
/// message stays for its framing.
const APPEND_BYTES_MAX: usize = 9 * 1024 * 1024;

const _: () = assert!(APPEND_BYTES_MAX + 512 * 1024 < aspen_core::MESSAGE_BYTES_MAX);
const _: () = assert!(aspen_core::TRANSACTION_BYTES_MAX + 512 * 1024 < APPEND_BYTES_MAX);

/// A follower's encoded reply to an append.
pub(crate) type AppendCall = BoxFuture<'static, Result<Bytes, TransportError>>;

/// An append that was sent to a follower.
pub(crate) struct SentAppend {
    pub(crate) kind: MessageKind,
    pub(crate) vote: Vote,
    pub(crate) previous: Option<LogId>,
    /// The last entry that was sent, or `previous`.
    pub(crate) last: Option<LogId>,
    /// Whether some of the request's entries did not fit.
    pub(crate) is_cut: bool,
    pub(crate) len_bytes: usize,
    /// Whether other members had already committed its first entry.
    pub(crate) is_late: bool,
    pub(crate) sent_at: Instant,
}

/// Makes the peers of one group.
pub(crate) struct PeerFactory {
    pub(crate) node: NodeId,
    pub(crate) group: GroupId,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) options: Arc<RaftOptions>,
    pub(crate) watch_interest: Arc<WatchInterest>,
    pub(crate) pacing: SnapshotPacing,
    pub(crate) retained_log: Arc<RetainedLog>,
    pub(crate) log_conflicts: Arc<LogConflicts>,
    pub(crate) log_end: Arc<LogEnd>,
    pub(crate) acks_by_follower: Arc<AcksByFollower>,
    pub(crate) counters: Arc<HostCounters>,
    pub(crate) standing: Arc<Standing>,
}

impl PeerFactory {
    fn peer(&self, target: u64, append_timeout: Duration) -> Peer {
        Peer {
            link: PeerLink {
                node: self.node,
                group: self.group,
                target: NodeId::new(target),
                transport: self.transport.clone(),
                counters: self.counters.clone(),
                replication: self.standing.replication.clone(),
            },
            append_timeout,
            options: self.options.clone(),
            notices: None,
            watch_interest: self.watch_interest.clone(),
            retained_log: self.retained_log.clone(),
            pacing: self.pacing.clone(),
            log_conflicts: self.log_conflicts.clone(),
            follower_acks: self.acks_by_follower.of(target),
            log_end: self.log_end.clone(),
            standing: self.standing.clone(),
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for PeerFactory {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, _node: &Member) -> Peer {
        self.peer(target, self.options.append_timeout())
    }

    /// openraft sends no heartbeat while one is unanswered, so a lost one must time out before the
    /// next is due.
    async fn new_heartbeat_client(&mut self, target: u64, _node: &Member) -> Peer {
        self.peer(target, self.options.vote_timeout().min(self.options.heartbeat()))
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
    pacing: SnapshotPacing,
    retained_log: Arc<RetainedLog>,
    log_conflicts: Arc<LogConflicts>,
    follower_acks: Arc<FollowerAcks>,
    pub(crate) log_end: Arc<LogEnd>,
    standing: Arc<Standing>,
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
            leadership_transfer: request.leadership_transfer_from.is_some(),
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

    /// Prepares an append, which is sent when the call is polled. The timeout is the client's own:
    /// openraft's option has the heartbeat interval, in which a slow disk cannot take many entries.
    pub(crate) fn send_append(
        &self,
        mut request: AppendRequest,
        kind: MessageKind,
    ) -> RpcResult<(SentAppend, AppendCall)> {
        if self.standing.is_muted_in(request.vote.leader_id.term) {
            let detail = "this leader has lost its majority".to_owned();
            let error = TransportError::Unreachable { node: self.link.target, detail };
            return Err(self.link.rpc_error(kind, error));
        }
        if !request.entries.is_empty()
            && self.retained_log.take_interruption(self.link.target, end_of(request.prev_log_id))
        {
            return Err(self.entries_purged(kind));
        }
        let count = match runtime::buggify("raft-append-one-entry") {
            true => request.entries.len().min(1),
            false => fitting(request.entries.iter(), APPEND_BYTES_MAX).count(),
        };
        let is_cut = count < request.entries.len();
        request.entries.truncate(count);
        let payload = message::encode(&AppendMessage::from(&request)).map_err(malformed)?;
        let (vote, previous, len_bytes) = (request.vote, request.prev_log_id, payload.len());
        let last = request.entries.last().map(|entry| entry.log_id).or(previous);
        let (link, timeout) = (self.link.clone(), self.append_timeout);
        let call =
            async move { link.call(Lane::Consensus, kind, payload, timeout, count > 0).await };
        let (is_late, sent_at) = (previous < request.leader_commit, runtime::now());
        let sent = SentAppend { kind, vote, previous, last, is_cut, len_bytes, is_late, sent_at };
        Ok((sent, Box::pin(call)))
    }

    fn entries_purged(&self, kind: MessageKind) -> RPCError<TypeConfig> {
        let detail = "the entries that it needs are being purged".to_owned();
        self.link.rpc_error(kind, TransportError::Unreachable { node: self.link.target, detail })
    }

    /// Checks that the follower is up, and that the log still continues from a snapshot. A file
    /// built for an absent follower would use up the retained log before its transfer begins.
    async fn check_snapshot_target(&self, last: Option<LogId>) -> RpcResult<()> {
        let (kind, timeout) = (MessageKind::Survey, self.options.append_timeout());
        let ping = message::encode(&Survey::default()).map_err(malformed)?;
        let answer = self.link.call(Lane::Consensus, kind, ping, timeout, false).await;
        answer.map_err(|error| self.link.rpc_error(kind, error))?;
        if self.retained_log.is_purged(end_of(last)) {
            Err(self.entries_purged(kind))
        } else {
            Ok(())
        }
    }

    /// Decodes and checks the reply to an append. Replies must be passed in the order of sending.
    /// `None` means that a pipelined append must be sent again: it overtook an earlier one.
    pub(crate) fn append_response(
        &mut self,
        sent: &SentAppend,
        reply: Result<Bytes, TransportError>,
    ) -> RpcResult<Option<AppendResult>> {
        let is_pipelined = sent.kind == MessageKind::PipelinedAppend;
        let reply = reply.map_err(|error| self.link.rpc_error(sent.kind, error))?;
        let FollowerReply { append, listens } = message::decode(&reply).map_err(malformed)?;
        self.watch_interest.report(self.link.target, listens);
        if is_pipelined && matches!(append, AppendReply::Conflict) {
            return Ok(None);
        }
        self.check_append_answer(&append, sent).map(Some).map_err(malformed)
    }

    /// Checks a follower's answer against what it has answered before.
    fn check_append_answer(
        &self,
        reply: &AppendReply,
        sent: &SentAppend,
    ) -> Result<AppendResult, Malformed> {
        let (leader, previous, last) = (sent.vote.leader_id, sent.previous, sent.last);
        let result = check_answer(reply, &sent.vote, (previous, last))?;
        match result {
            Ok(upto) => self.follower_acks.advance(leader, upto),
            Err(AppendError::Conflict { .. }) => {
                self.follower_acks.check_refusal(leader, previous).inspect_err(|problem| {
                    self.log_conflicts.record(self.link.group, self.link.target, &problem.0);
                })?;
                return Ok(result);
            }
            Err(AppendError::HigherVote(_)) => {}
        }
        self.log_conflicts.clear(self.link.target);
        Ok(result)
    }
}

impl RaftNetworkV2<TypeConfig> for Peer {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        request: AppendRequest,
        _option: RPCOption,
    ) -> RpcResult<AppendResult> {
        let (sent, call) = self.send_append(request, MessageKind::Append)?;
        let result = self.append_response(&sent, call.await)?;
        result.ok_or_else(|| malformed(Malformed("the append must be sent again".to_owned())))
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, AppendAnswer>, RPCError<TypeConfig>>>
    where
        S: Stream<Item = AppendRequest> + OptionalSend + Unpin + 'static,
    {
        append_stream::stream_append(self, input)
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
        let transfer = async {
            self.check_snapshot_target(last).await?;
            sender.send(vote, snapshot, &self.pacing).await
        };
        let answered = tokio::select! {
            biased;
            closed = cancel => return Err(StreamingError::Closed(closed)),
            sent = transfer => sent?,
            never = self.retained_log.hold(self.link.target) => match never {},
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
