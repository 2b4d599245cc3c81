//! Messages between the replicas of a group: kinds and contents.

use aspen_core::codec;
use bytes::Bytes;
use openraft::raft::AppendError;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::adapter::types::{AppendRequest, AppendResult, LogId, RaftEntry, SnapshotMeta, Vote};
use crate::adapter::wire::{Malformed, WireEntry, WireLogId, WireMembership, WireVote};
use crate::peers::message_checks::KnownCommit;

/// The kind of a peer's message. The numbers are part of the protocol and never reused: 9 was an
/// append that also carried commits of other groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum MessageKind {
    /// [`AppendMessage`] → [`FollowerReply`].
    Append = 1,
    /// [`VoteMessage`] → [`VoteReply`].
    Vote = 2,
    /// [`VoteMessage`] → [`VoteReply`], without a promise.
    PreVote = 3,
    /// [`TransferMessage`] → [`TransferReply`].
    TransferLeader = 4,
    /// [`ReadIndexMessage`] → [`ReadIndexReply`].
    ReadIndex = 5,
    /// [`SnapshotBegin`] → nothing.
    SnapshotBegin = 6,
    /// [`SnapshotChunk`] → nothing.
    SnapshotChunk = 7,
    /// [`SnapshotFinish`] → [`WireVote`], the follower's.
    SnapshotFinish = 8,
    /// `DigestMessage` → `DigestProgress`.
    Digest = 10,
    /// `RepairMessage` → `RepairReply`.
    Repair = 11,
    /// Like `Append`, but sent before the previous append was answered, which it may overtake.
    PipelinedAppend = 12,
    /// The id of a transfer whose chunks may arrive in any order → nothing.
    SnapshotAnyOrder = 13,
    /// [`FollowerState`] → [`ReadIndexReply`], for a linearizable read.
    ReadIndexWithVote = 14,
    /// `Survey` → `Condition`.
    Survey = 15,
    /// The bytes of entries per second that a lagging follower asks for → nothing.
    ApplyRate = 16,
    /// Nothing → the wall clock in Unix milliseconds. Versions before 0.2.0 reject it.
    Time = 17,
}

impl TryFrom<u8> for MessageKind {
    type Error = Malformed;

    fn try_from(kind: u8) -> Result<Self, Malformed> {
        let known = [
            Self::Append,
            Self::Vote,
            Self::PreVote,
            Self::TransferLeader,
            Self::ReadIndex,
            Self::SnapshotBegin,
            Self::SnapshotChunk,
            Self::SnapshotFinish,
            Self::Digest,
            Self::Repair,
            Self::PipelinedAppend,
            Self::SnapshotAnyOrder,
            Self::ReadIndexWithVote,
            Self::Survey,
            Self::ApplyRate,
            Self::Time,
        ];
        let found = known.into_iter().find(|known| *known as u8 == kind);
        found.ok_or_else(|| Malformed(format!("unknown message kind {kind}")))
    }
}

/// Entries, or none as a heartbeat.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct AppendMessage {
    vote: WireVote,
    previous: Option<WireLogId>,
    committed: Option<WireLogId>,
    entries: Vec<WireEntry>,
}

impl AppendMessage {
    /// A leader's message without entries, from what it knows to be committed.
    pub(crate) fn without_entries(known: KnownCommit) -> Self {
        let committed = known.committed.map(WireLogId::from);
        Self { vote: known.vote.into(), previous: committed, committed, entries: Vec::new() }
    }

    /// The request without its entries.
    pub(crate) fn header(&self) -> AppendRequest {
        AppendRequest {
            vote: self.vote.into(),
            prev_log_id: self.previous.map(Into::into),
            leader_commit: self.committed.map(Into::into),
            entries: Vec::new(),
        }
    }
}

impl From<&AppendRequest> for AppendMessage {
    fn from(request: &AppendRequest) -> Self {
        Self {
            vote: request.vote.into(),
            previous: request.prev_log_id.map(WireLogId::from),
            committed: request.leader_commit.map(WireLogId::from),
            entries: request.entries.iter().map(WireEntry::from).collect(),
        }
    }
}

impl TryFrom<AppendMessage> for AppendRequest {
    type Error = Malformed;

    fn try_from(message: AppendMessage) -> Result<Self, Malformed> {
        let header = message.header();
        let entries: Result<Vec<RaftEntry>, Malformed> =
            message.entries.into_iter().map(RaftEntry::try_from).collect();
        Ok(Self { entries: entries?, ..header })
    }
}

/// The outcome of an append.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum AppendReply {
    /// All entries are on the follower.
    Success,
    /// Entries up to this one are.
    Partial(Option<WireLogId>),
    /// The follower lacks the entry before them.
    Conflict,
    /// The follower knows a later leader or candidate.
    HigherVote(WireVote),
}

impl AppendReply {
    /// A follower takes all entries or none. The message has no room for a conflict's hint.
    pub(crate) fn of(result: AppendResult) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote.into()),
        }
    }
}

/// A follower's answer to an append.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct FollowerReply {
    pub(crate) append: AppendReply,
    /// Whether the follower has watch interest in the group.
    pub(crate) listens: bool,
}

/// A candidate's request.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct VoteMessage {
    pub(crate) vote: WireVote,
    pub(crate) last_log: Option<WireLogId>,
    pub(crate) leadership_transfer: bool,
}

/// A voter's answer.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct VoteReply {
    pub(crate) vote: WireVote,
    pub(crate) granted: bool,
    pub(crate) last_log: Option<WireLogId>,
}

/// A leader's request that the receiver take over.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct TransferMessage {
    pub(crate) from: WireVote,
    pub(crate) to: u64,
    pub(crate) last_log: Option<WireLogId>,
}

/// Whether the receiver of a [`TransferMessage`] campaigns.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum TransferReply {
    /// It does.
    Accepted,
    /// It follows another vote than the sender's.
    VoteChanged(WireVote),
    /// It lacks entries; the last one it has.
    Behind(Option<WireLogId>),
}

/// A follower's question for the index that a linearizable read must wait for.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ReadIndexMessage {
    /// Whether the leader's lease suffices.
    pub(crate) lease: bool,
}

/// What lets the leader count a follower towards the quorum for that follower's own read.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct FollowerState {
    pub(crate) vote: WireVote,
    pub(crate) last_log: Option<WireLogId>,
}

/// The answer to a [`ReadIndexMessage`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum ReadIndexReply {
    /// Apply up to this index, then read. The append without entries says what is committed.
    Index(u64, AppendMessage),
    /// The asked node does not lead; the leader that it knows.
    NotLeader(Option<u64>),
    /// The asked node leads but no quorum confirms it.
    NoQuorum(String),
}

/// What a snapshot covers.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct WireSnapshotMeta {
    last_log: Option<WireLogId>,
    membership_log: Option<WireLogId>,
    membership: WireMembership,
}

impl From<&SnapshotMeta> for WireSnapshotMeta {
    fn from(meta: &SnapshotMeta) -> Self {
        Self {
            last_log: meta.last_log_id.map(WireLogId::from),
            membership_log: meta.last_membership.log_id().map(WireLogId::from),
            membership: meta.last_membership.membership().into(),
        }
    }
}

impl TryFrom<WireSnapshotMeta> for SnapshotMeta {
    type Error = Malformed;

    fn try_from(wire: WireSnapshotMeta) -> Result<Self, Malformed> {
        let log_id = wire.membership_log.map(LogId::from);
        let membership = wire.membership.try_into()?;
        Ok(Self {
            last_log_id: wire.last_log.map(LogId::from),
            last_membership: crate::adapter::types::StoredMembership::new(log_id, membership),
        })
    }
}

/// Opens a snapshot transfer; a transfer under way to the same group is discarded.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SnapshotBegin {
    /// The transfer's random id.
    pub(crate) transfer: u64,
    pub(crate) vote: WireVote,
    pub(crate) meta: WireSnapshotMeta,
    /// The file's length in bytes.
    pub(crate) len_bytes: u64,
}

/// A piece of the file.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SnapshotChunk {
    pub(crate) transfer: u64,
    /// Where the piece belongs; pieces come in order.
    pub(crate) offset: u64,
    pub(crate) bytes: Bytes,
}

/// Closes a transfer: verify the file and install it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SnapshotFinish {
    pub(crate) transfer: u64,
}

/// Encodes a message or an answer.
pub(crate) fn encode<T: Serialize>(message: &T) -> Result<Bytes, Malformed> {
    Ok(codec::encode(message)?)
}

/// Decodes a message or an answer.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Malformed> {
    Ok(codec::decode(bytes)?)
}

/// A vote as messages carry it.
pub(crate) fn vote_of(wire: WireVote) -> Vote {
    wire.into()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;
    use crate::adapter::types::{EncodedBatch, LeaderId};

    fn log_id(index: u64) -> LogId {
        LogId { leader_id: LeaderId { term: 2, node_id: 1 }, index }
    }

    #[test]
    fn kinds_keep_their_numbers() {
        let kinds: Vec<u8> =
            (0..=255).filter(|kind| MessageKind::try_from(*kind).is_ok()).collect();
        assert_eq!(kinds, [1, 2, 3, 4, 5, 6, 7, 8, 10, 11, 12, 13, 14, 15, 16, 17]);
        assert_eq!(MessageKind::try_from(1).unwrap(), MessageKind::Append);
        assert_eq!(MessageKind::try_from(5).unwrap(), MessageKind::ReadIndex);
        assert_eq!(MessageKind::try_from(8).unwrap(), MessageKind::SnapshotFinish);
    }

    #[test]
    fn an_append_keeps_its_bytes_and_comes_back() {
        let payload = openraft::EntryPayload::Normal(EncodedBatch::new(Bytes::from_static(b"ab")));
        let request = AppendRequest {
            vote: Vote { leader_id: LeaderId { term: 2, node_id: 1 }, committed: true },
            prev_log_id: Some(log_id(6)),
            entries: vec![RaftEntry { log_id: log_id(7), payload }],
            leader_commit: None,
        };
        let bytes = encode(&AppendMessage::from(&request)).unwrap();
        let golden = [2, 1, 1, 1, 2, 1, 6, 0, 1, 2, 1, 7, 1, 2, b'a', b'b'];
        assert_eq!(bytes.as_ref(), golden);
        let back: AppendRequest = decode::<AppendMessage>(&bytes).unwrap().try_into().unwrap();
        assert_eq!(back.entries, request.entries);
        assert_eq!((back.vote, back.prev_log_id), (request.vote, request.prev_log_id));
    }
}
