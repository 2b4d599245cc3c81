//! Handling of messages from a group's other replicas.

use std::sync::atomic::Ordering;
use std::time::Duration;

use aspen_core::{NodeId, PeerRejection, PeerRequest, codec, runtime};
use bytes::Bytes;
use openraft::errors::RaftError;
use openraft::raft::{TransferLeaderError, TransferLeaderRequest, VoteRequest, VoteResponse};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::adapter::log_end::end_of;
use crate::adapter::types::{AppendRequest, LogId, TypeConfig, Vote};
use crate::adapter::wire::{self, Malformed, WireLogId, WireVote};
use crate::flow::{follower, throttle};
use crate::group::Group;
use crate::health::survey;
use crate::integrity::digest_round::DigestProgress;
use crate::integrity::dispute::is_disputed_on;
use crate::integrity::snapshot_files;
use crate::peers::message::{
    self, AppendMessage, AppendReply, FollowerReply, MessageKind, ReadIndexMessage, SnapshotBegin,
    SnapshotFinish, TransferMessage, TransferReply, VoteMessage, VoteReply,
};
use crate::peers::message_checks::{check_append, check_candidate, check_committed, check_sender};
use crate::reads::read_index::answer_read_index;
use crate::replica::Replica;

/// How long a pipelined append waits for those that it has overtaken. After that it is refused,
/// and the leader sends it again.
const REORDER_WAIT: Duration = Duration::from_secs(1);

type HandlerResult<T> = Result<T, PeerRejection>;

/// Handles one message for one group. The answer is sent only when every append begun before it is
/// durable: see [`crate::adapter::durability`].
pub(crate) async fn handle(
    group: &Group,
    from: NodeId,
    request: PeerRequest,
) -> HandlerResult<Bytes> {
    let Replica { durability, vitals, options, .. } = &*group.replica;
    let kind = MessageKind::try_from(request.kind).map_err(malformed)?;
    if matches!(kind, MessageKind::Survey | MessageKind::Time) {
        return answer(group, from, kind, &request.payload).await;
    }
    if durability.is_stalled() {
        return Err(PeerRejection::Unavailable("the disk is full".to_owned()));
    }
    // Messages would pile up, although their senders have stopped waiting.
    if vitals.is_writing_for(options.append_timeout().max(vitals.stall_time)) {
        return Err(PeerRejection::Unavailable("the disk has stalled".to_owned()));
    }
    let begun_earlier = durability.begun();
    let answer = answer(group, from, kind, &request.payload).await?;
    if runtime::planted("answer-ahead-of-log") {
        return Ok(answer);
    }
    let durable = match kind {
        // openraft has waited for the append's own entries.
        MessageKind::Append | MessageKind::PipelinedAppend => {
            durability.wait_for_appends(begun_earlier).await
        }
        _ => durability.wait_durable().await,
    };
    durable.map_err(|error| PeerRejection::Unavailable(error.to_string()))?;
    Ok(answer)
}

async fn answer(
    group: &Group,
    from: NodeId,
    kind: MessageKind,
    payload: &[u8],
) -> HandlerResult<Bytes> {
    let replica = &group.replica;
    match kind {
        MessageKind::Append | MessageKind::PipelinedAppend => {
            let message: AppendMessage = decode(payload)?;
            if kind == MessageKind::PipelinedAppend && !runtime::buggify("raft-append-overtakes") {
                let in_order = replica.log_end.reaches(end_of(message.header().prev_log_id));
                let _ = runtime::timeout(REORDER_WAIT, in_order).await;
            }
            let append = append(replica, from, message).await?;
            reply(&FollowerReply { append, listens: replica.watch_interest.is_local() })
        }
        MessageKind::Vote => reply(&vote(group, from, payload, false).await?),
        MessageKind::PreVote => reply(&vote(group, from, payload, true).await?),
        MessageKind::TransferLeader => reply(&transfer(group, from, decode(payload)?).await?),
        MessageKind::ReadIndex => {
            let ReadIndexMessage { lease } = decode(payload)?;
            reply(&answer_read_index(&group.leases, from, lease, None).await)
        }
        MessageKind::ReadIndexWithVote => {
            reply(&answer_read_index(&group.leases, from, false, Some(decode(payload)?)).await)
        }
        MessageKind::SnapshotBegin => reply(&begin_snapshot(group, from, decode(payload)?).await?),
        MessageKind::SnapshotAnyOrder => {
            reply(&group.snapshots.allow_any_order(decode(payload)?).await?)
        }
        MessageKind::SnapshotChunk => reply(&group.snapshots.chunk(decode(payload)?).await?),
        MessageKind::SnapshotFinish => reply(&install(group, from, decode(payload)?).await?),
        MessageKind::Survey => reply(&survey::answer(replica, decode(payload)?).await),
        MessageKind::Time => decode(payload).and_then(|()| reply(&runtime::unix_time_ms())),
        MessageKind::ApplyRate => {
            throttle::limit(replica, from, decode(payload)?);
            reply(&())
        }
        MessageKind::Digest => reply(&replica.digests.handle(&replica.state, &decode(payload)?)),
        MessageKind::Repair => {
            let served = snapshot_files::serve(replica, decode(payload)?).await;
            reply(&served.map_err(PeerRejection::Unavailable)?)
        }
    }
}

/// Answers for a replica that is closed because it is damaged.
pub(crate) fn handle_quarantined(reason: String, request: &PeerRequest) -> HandlerResult<Bytes> {
    match MessageKind::try_from(request.kind) {
        Ok(MessageKind::Digest) => reply(&DigestProgress::Damaged(reason)),
        _ => Err(PeerRejection::Unavailable(format!("its replica is damaged: {reason}"))),
    }
}

/// Checks a leader's log, as its message describes it, against what is committed here.
pub(crate) fn check_history(
    replica: &Replica,
    leader: NodeId,
    request: &AppendRequest,
) -> Result<(), Malformed> {
    check_committed(request, replica.known_commit()).inspect_err(|problem| {
        let conflict =
            format!("it is the leader, and {}: one of the two disks was rolled back", problem.0);
        replica.log_conflicts.record(replica.group, leader, conflict);
    })
}

/// Handles an append, with or without entries.
pub(crate) async fn append(
    replica: &Replica,
    from: NodeId,
    message: AppendMessage,
) -> HandlerResult<AppendReply> {
    let request: AppendRequest = message.try_into().map_err(malformed)?;
    check_sender(&request.vote, from, replica.node).map_err(malformed)?;
    check_append(&request).map_err(malformed)?;
    check_history(replica, from, &request).map_err(malformed)?;
    let committed = request.leader_commit.map_or(0, |id| id.index + 1);
    let last = request.entries.last().map(|entry| entry.log_id);
    if last.is_some() {
        follower::admit(replica).await?;
    }
    let end = end_of(last.or(request.prev_log_id));
    let received_at = runtime::now();
    let response = replica.raft.append_entries(request).await;
    let reply = response.map(AppendReply::of).map_err(stopped)?;
    if !matches!(reply, AppendReply::HigherVote(_)) {
        replica.heard.note(received_at);
        replica.leader_commit_end.store(committed, Ordering::Relaxed);
        let matched_end = matches!(reply, AppendReply::Success).then_some(end);
        follower::appended(replica, from, committed, matched_end);
    }
    if matches!(reply, AppendReply::Success) {
        replica.log_conflicts.clear(from);
    }
    Ok(reply)
}

async fn vote(
    group: &Group,
    from: NodeId,
    payload: &[u8],
    is_pre_vote: bool,
) -> HandlerResult<VoteReply> {
    let question: VoteMessage = decode(payload)?;
    let (vote, last_log) = (question.vote.into(), question.last_log.map(Into::into));
    check_sender(&vote, from, group.replica.node).map_err(malformed)?;
    check_candidate(&vote, last_log).map_err(malformed)?;
    let mut request = VoteRequest::new(vote, last_log);
    let raft = &group.replica.raft;
    if question.leadership_transfer {
        // The message does not name the leader that hands over, but its term is before the
        // candidate's. A leader that was elected since keeps its lease.
        let followed = raft.with_raft_state(|state| *state.vote_ref()).await;
        let followed = followed.map_err(|fatal| PeerRejection::Unavailable(fatal.to_string()))?;
        request.leadership_transfer_from =
            (followed.leader_id.term < vote.leader_id.term).then_some(followed);
    }
    let response = match is_pre_vote {
        true => raft.pre_vote(request).await,
        false => raft.vote(request).await,
    };
    response.map(vote_reply).map_err(stopped)
}

fn vote_reply(response: VoteResponse<TypeConfig>) -> VoteReply {
    VoteReply {
        vote: response.vote.into(),
        granted: response.vote_granted,
        last_log: response.last_log_id.map(WireLogId::from),
    }
}

async fn transfer(
    group: &Group,
    from: NodeId,
    message: TransferMessage,
) -> HandlerResult<TransferReply> {
    let leader = message.from.into();
    check_sender(&leader, from, group.replica.node).map_err(malformed)?;
    let last_log = message.last_log.map(Into::into);
    let request = TransferLeaderRequest::new(leader, message.to, last_log);
    let response = group.replica.raft.handle_transfer_leader(request).await;
    match response.map_err(|fatal| PeerRejection::Unavailable(fatal.to_string()))? {
        Ok(()) => Ok(TransferReply::Accepted),
        Err(TransferLeaderError::VoteChanged { actual, .. }) => {
            Ok(TransferReply::VoteChanged(actual.into()))
        }
        Err(TransferLeaderError::LogNotFlushed { actual, .. }) => {
            Ok(TransferReply::Behind(actual.map(WireLogId::from)))
        }
    }
}

async fn begin_snapshot(group: &Group, from: NodeId, begin: SnapshotBegin) -> HandlerResult<()> {
    let replica = &group.replica;
    check_sender(&begin.vote.into(), from, replica.node).map_err(malformed)?;
    group
        .snapshots
        .begin(begin, replica.state.snapshots().incoming_path(), replica.known_commit())
        .await
}

async fn install(group: &Group, from: NodeId, finish: SnapshotFinish) -> HandlerResult<WireVote> {
    // An older mark is outdated, because a disputed leader does not finish a transfer.
    let was_disputed = group.is_disputed();
    let (vote, snapshot) = group.snapshots.finish(finish, group.id()).await?;
    // Verifying the file takes long. A lost reply must not cost the whole transfer.
    let asking = is_disputed_on(&*group.replica.transport, from, group.id());
    let on_leader = runtime::timeout(group.replica.options.append_timeout(), asking).await;
    if matches!(on_leader, Ok(Ok(true))) || (group.is_disputed() && !was_disputed) {
        let reason = "the group is disputed, and this replica may be correct";
        return Err(PeerRejection::Unavailable(reason.to_owned()));
    }
    if let Some(last) = snapshot.meta.last_log_id {
        if has_log_of(&group.replica, &vote, last).await {
            return Ok(vote.into());
        }
        truncate_conflict(&group.replica, vote, last).await?;
    }
    let response = group.replica.raft.install_full_snapshot(vote, snapshot).await;
    let response = response.map_err(|fatal| PeerRejection::Unavailable(fatal.to_string()))?;
    Ok(response.vote.into())
}

/// Whether the durable log matches this leader's at an entry. Then it matches before that too (log
/// matching, Raft paper, section 5.3), and a snapshot up to there adds nothing.
async fn has_log_of(replica: &Replica, leader: &Vote, last: LogId) -> bool {
    let vote = replica.log.vote().and_then(|bytes| codec::decode::<WireVote>(&bytes).ok());
    if vote.map(Vote::from).as_ref() != Some(leader) {
        return false;
    }
    let records = replica.log.read(last.index..last.index + 1, usize::MAX).await;
    let entry = records.ok().and_then(|records| wire::from_record(records.first()?).ok());
    entry.is_some_and(|entry| entry.log_id == last)
}

/// Removes entries that conflict with a snapshot's last one from the log, as an append after that
/// one does: the entry in its place, if it is another, and all that follow. openraft itself would
/// remove everything that this replica does not know to be committed, before it installs the
/// snapshot. Some of that may be committed, and this replica may count towards its majority.
async fn truncate_conflict(replica: &Replica, vote: Vote, last: LogId) -> HandlerResult<()> {
    let prev_log_id = Some(last);
    let request = AppendRequest { vote, prev_log_id, leader_commit: None, entries: Vec::new() };
    replica.raft.append_entries(request).await.map(drop).map_err(stopped)
}

fn decode<T: DeserializeOwned>(payload: &[u8]) -> HandlerResult<T> {
    message::decode(payload).map_err(malformed)
}

fn reply<T: Serialize>(answer: &T) -> HandlerResult<Bytes> {
    message::encode(answer).map_err(malformed)
}

fn malformed(error: impl ToString) -> PeerRejection {
    PeerRejection::Malformed(error.to_string())
}

fn stopped(error: RaftError<TypeConfig>) -> PeerRejection {
    PeerRejection::Unavailable(error.to_string())
}
