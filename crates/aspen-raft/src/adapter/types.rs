//! Concrete types for openraft's type parameters.

use std::fmt;

use aspen_core::{EndpointKey, NodeId, NodeRecord, Reply};
use bytes::Bytes;
use openraft::type_config::alias;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::adapter::runtime::Runtime;
use crate::adapter::state_machine::StateAdapter;
use crate::writes::entry_timelines::EntryTimelines;

/// An encoded [`aspen_core::ProposalBatch`]. It is encoded once, by the leader, and stays bytes in
/// the log, on the wire and up to `apply`, so a clone costs a reference count.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct EncodedBatch {
    pub(crate) bytes: Bytes,
    #[serde(skip)]
    pub(crate) timelines: EntryTimelines,
}

impl EncodedBatch {
    pub(crate) fn new(bytes: Bytes) -> Self {
        Self { bytes, timelines: EntryTimelines::default() }
    }
}

impl PartialEq for EncodedBatch {
    fn eq(&self, other: &Self) -> bool {
        self.bytes == other.bytes
    }
}

impl Eq for EncodedBatch {}

impl fmt::Debug for EncodedBatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "EncodedBatch({} bytes)", self.bytes.len())
    }
}

impl fmt::Display for EncodedBatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The replies to one batch, in the order of its proposals.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Replies(pub(crate) Vec<Reply>);

/// A member of a group as its membership entries record it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Member(pub(crate) NodeRecord);

impl Default for Member {
    fn default() -> Self {
        let endpoint = EndpointKey::new([0; 32]);
        Self(NodeRecord { id: NodeId::default(), endpoint, addresses: Vec::new() })
    }
}

// openraft requires this once any crate in the program turns on its feature `serde`.
const _: () = {
    const fn has_serde<T: Serialize + DeserializeOwned>() {}
    has_serde::<(EncodedBatch, Replies, Member, TypeConfig)>();
};

pub(crate) type LeaderId = openraft::impls::leader_id_adv::LeaderId<u64, u64>;

/// The configuration of openraft's types.
///
/// `declare_raft_types!` would choose a responder that reports progress; a proposal has one answer,
/// so this implements the trait by hand to take the one-shot responder.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct TypeConfig;

impl openraft::RaftTypeConfig for TypeConfig {
    type D = EncodedBatch;
    type R = Replies;
    type NodeId = u64;
    type Node = Member;
    type Term = u64;
    type LeaderId = LeaderId;
    type Vote = Vote;
    type Membership = Membership;
    type MembershipEdit = openraft::ChangeMembers<u64, Member>;
    type Payload = Payload;
    type Entry = RaftEntry;
    type Responder<T>
        = openraft::impls::OneshotResponder<Self, T>
    where
        T: openraft::OptionalSend + 'static;
    type Batch<T>
        = openraft::impls::InlineBatch<T>
    where
        T: openraft::OptionalSend + 'static;
    type AsyncRuntime = Runtime;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}

pub(crate) type Raft = openraft::Raft<TypeConfig, StateAdapter>;
pub(crate) type LogId = alias::LogIdOf<TypeConfig>;
// Not by openraft's aliases, which name associated types. A `From` impl for such a type conflicts
// with every `impl<T> From<T> for Wrapper<T>` in the applications that depend on this crate.
pub(crate) type Vote = openraft::impls::Vote<LeaderId>;
pub(crate) type Payload = openraft::EntryPayload<EncodedBatch, Membership>;
pub(crate) type RaftEntry = openraft::Entry<LeaderId, Payload>;
pub(crate) type Membership = openraft::Membership<u64, Member>;
pub(crate) type StoredMembership = alias::StoredMembershipOf<TypeConfig>;
pub(crate) type SnapshotMeta = alias::SnapshotMetaOf<TypeConfig>;
pub(crate) type Snapshot =
    alias::SnapshotOf<TypeConfig, crate::adapter::snapshot_data::SnapshotData>;
pub(crate) type AppendRequest = openraft::raft::AppendEntriesRequest<TypeConfig>;
pub(crate) type AppendResult = openraft::raft::AppendResult<TypeConfig>;
