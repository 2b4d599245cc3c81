//! The errors of stores and clusters. Each has an [`ErrorKind`] that tells the caller how to react.

mod classified;
#[doc(hidden)]
pub mod wording;

use serde::{Deserialize, Serialize};

pub use self::classified::ClassifiedError;
pub use crate::admin::cluster::ControlError;
pub use crate::command::{Conflict, Rejection};
pub use crate::kv::key::{InvalidKey, ValueTooLarge};
pub use crate::kv::sql::SqlError;
pub use crate::kv::watch::WatchError;
use crate::runtime::memory::OutOfMemory;
use crate::{EndpointKey, GroupId, LockHeld, NodeId, Revision, ShardId};

/// What the caller of a failed operation should do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ErrorKind {
    /// Transient: the same request may succeed now.
    Retry,
    /// The request was sent to the wrong place: follow the hint in the error, or look up the
    /// destination again.
    Refresh,
    /// What was read has changed: read again and decide again.
    Conflict,
    /// The request is wrong: fix it; the message names the limit or field.
    Invalid,
    /// The caller lacks permission.
    Denied,
    /// There is no quorum, or a resource such as the disk is exhausted: wait for it to recover or
    /// for an operator to act.
    Unavailable,
    /// Stored data is corrupt: restore the replica from its peers.
    Corrupt,
    /// An internal invariant was violated: report it as a bug.
    Bug,
}

/// A request that breaks a limit or a rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{detail}")]
pub struct InvalidRequest {
    detail: String,
}

impl InvalidRequest {
    /// Creates an error with this message, which should name the invalid field.
    pub fn new(detail: impl Into<String>) -> Self {
        Self { detail: detail.into() }
    }

    /// Creates an error for an exceeded limit.
    pub fn limit(name: &str, limit: usize, actual: usize) -> Self {
        Self { detail: format!("{actual} exceeds the limit of {limit} ({name})") }
    }

    /// Checks a number against a limit.
    ///
    /// # Errors
    /// Returns an error that names the limit if the number exceeds it.
    pub fn check_limit<N>(name: &str, limit: N, actual: N) -> Result<(), Self>
    where
        N: PartialOrd + TryInto<usize>,
    {
        let shown = |number: N| number.try_into().unwrap_or(usize::MAX);
        match actual > limit {
            true => Err(Self::limit(name, shown(limit), shown(actual))),
            false => Ok(()),
        }
    }
}

impl From<InvalidKey> for InvalidRequest {
    fn from(error: InvalidKey) -> Self {
        Self::new(error.to_string())
    }
}

impl From<ValueTooLarge> for InvalidRequest {
    fn from(error: ValueTooLarge) -> Self {
        Self::new(error.to_string())
    }
}

/// The node asked does not lead the group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("not the leader of {group}; leader: {}", name_of(*leader))]
pub struct NotLeader {
    /// The group.
    pub group: GroupId,
    /// The leader as far as the node knows.
    pub leader: Option<NodeId>,
    /// Where the leader can be reached, when known: its key and socket addresses.
    pub address: Option<(EndpointKey, Vec<String>)>,
}

fn name_of(leader: Option<NodeId>) -> String {
    leader.map_or_else(|| "unknown".to_owned(), |id| id.to_string())
}

/// The request was routed by an outdated topology, and the key belongs to a different shard. Fetch
/// the topology again and send the request to the owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("the key belongs to shard {shard} as of epoch {epoch}")]
pub struct Moved {
    /// The version of the topology that says so; it goes up with every change.
    pub epoch: u64,
    /// The owner.
    pub shard: ShardId,
}

impl Moved {
    /// Replaces the owner in the reply to a write when the addressed group is gone along with its
    /// sessions, so it is unknown whether an earlier attempt was applied.
    pub const GROUP_FORGOTTEN: ShardId = ShardId::new(u16::MAX);
}

/// A read that failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ReadError {
    /// Only the leader can answer, and another node leads.
    #[error(transparent)]
    NotLeader(#[from] NotLeader),
    /// The revision's history is gone.
    #[error("revision {requested} is compacted; the oldest readable revision is {horizon}")]
    Compacted {
        /// The revision asked for.
        requested: Revision,
        /// The oldest readable revision.
        horizon: Revision,
    },
    /// The group has not reached the revision.
    #[error("revision {requested} is in the future; the group is at {current}")]
    FutureRevision {
        /// The revision asked for.
        requested: Revision,
        /// The group's revision.
        current: Revision,
    },
    /// The node does not hold the group.
    #[error("this node holds no replica of {0}")]
    NoSuchGroup(GroupId),
    /// Too many requests are waiting.
    #[error("overloaded: {0}")]
    Overloaded(String),
    /// The deadline passed first.
    #[error("deadline passed: {0}")]
    Timeout(String),
    /// No quorum, or the node is stopping.
    #[error("unavailable: {0}")]
    Unavailable(String),
    /// The request is wrong.
    #[error("invalid request: {0}")]
    Invalid(#[from] InvalidRequest),
    /// The caller lacks permission.
    #[error("denied: {0}")]
    Denied(String),
    /// Stored bytes failed a check.
    #[error("corrupt: {0}")]
    Corrupt(String),
    /// A broken invariant.
    #[error("bug: {0}")]
    Bug(String),
    /// One shard of the store is unavailable; others may be available.
    #[error("shard {shard} is unavailable: {detail}")]
    ShardUnavailable {
        /// The shard.
        shard: ShardId,
        /// Why.
        detail: String,
    },
    /// The read names one revision for several shards, whose revisions are not comparable.
    #[error("a revision applies to one shard, but the read touches {shards} shards")]
    TooManyShards {
        /// How many it touches.
        shards: u16,
    },
    /// A cross-shard transaction is about to write the data being read.
    #[error(transparent)]
    LockHeld(#[from] LockHeld),
    /// A key belongs to another shard.
    #[error(transparent)]
    Moved(#[from] Moved),
}

impl ReadError {
    /// Returns the error's kind, which tells the caller how to react.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::NotLeader(_) | Self::NoSuchGroup(_) | Self::Moved(_) => ErrorKind::Refresh,
            Self::Overloaded(_) | Self::Timeout(_) | Self::LockHeld(_) => ErrorKind::Retry,
            Self::Compacted { .. } => ErrorKind::Conflict,
            Self::FutureRevision { .. } | Self::Invalid(_) | Self::TooManyShards { .. } => {
                ErrorKind::Invalid
            }
            Self::Denied(_) => ErrorKind::Denied,
            Self::Unavailable(_) | Self::ShardUnavailable { .. } => ErrorKind::Unavailable,
            Self::Corrupt(_) => ErrorKind::Corrupt,
            Self::Bug(_) => ErrorKind::Bug,
        }
    }
}

/// Whether a failed write may have happened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Applied {
    /// It has not happened and will not.
    No,
    /// It may have happened, or may still: only a retry in the same session can tell.
    Maybe,
}

impl Applied {
    fn remark(self) -> &'static str {
        match self {
            Self::No => "",
            Self::Maybe => " (the write may have happened)",
        }
    }
}

/// A failed write: the cause, and whether the write may have been applied anyway.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{failure}{}", applied.remark())]
pub struct WriteError {
    /// Why.
    pub failure: WriteFailure,
    /// Whether the write may have happened.
    pub applied: Applied,
}

impl WriteError {
    /// A failure before anything was replicated.
    pub fn not_applied(failure: impl Into<WriteFailure>) -> Self {
        Self { failure: failure.into(), applied: Applied::No }
    }

    /// A failure after the write may have been replicated.
    pub fn maybe_applied(failure: impl Into<WriteFailure>) -> Self {
        Self { failure: failure.into(), applied: Applied::Maybe }
    }

    /// Returns the error's kind, which tells the caller how to react.
    pub fn kind(&self) -> ErrorKind {
        self.failure.kind()
    }
}

/// Why a write failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum WriteFailure {
    /// Another node leads the group.
    #[error(transparent)]
    NotLeader(#[from] NotLeader),
    /// The replicated state refused the command.
    #[error(transparent)]
    Rejected(#[from] Rejection),
    /// The node does not hold the group.
    #[error("this node holds no replica of {0}")]
    NoSuchGroup(GroupId),
    /// Too many writes are in flight.
    #[error("overloaded: {0}")]
    Overloaded(String),
    /// The deadline passed first.
    #[error("deadline passed: {0}")]
    Timeout(String),
    /// No quorum, or the node is stopping.
    #[error("unavailable: {0}")]
    Unavailable(String),
    /// The request is wrong.
    #[error("invalid request: {0}")]
    Invalid(#[from] InvalidRequest),
    /// The caller lacks permission.
    #[error("denied: {0}")]
    Denied(String),
    /// A broken invariant.
    #[error("bug: {0}")]
    Bug(String),
    /// The node's disk is full. Unlike other causes of unavailability, this lasts until someone
    /// frees space, so waiting rarely helps.
    #[error("disk is full: {0}")]
    DiskFull(String),
    /// One shard of the store is unavailable; others may be available.
    #[error("shard {shard} is unavailable: {detail}")]
    ShardUnavailable {
        /// The shard.
        shard: ShardId,
        /// Why.
        detail: String,
    },
    /// The write touches more shards than one write may. Nothing was sent to any of them.
    #[error("the write touches {shards} shards; the limit is {limit} (WRITE_SHARDS_MAX)")]
    TooManyShards {
        /// How many it touches.
        shards: u16,
        /// The limit.
        limit: u16,
    },
    /// A key belongs to another shard.
    #[error(transparent)]
    Moved(#[from] Moved),
}

impl WriteFailure {
    /// Returns the error's kind, which tells the caller how to react.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::NotLeader(_) | Self::NoSuchGroup(_) | Self::Moved(_) => ErrorKind::Refresh,
            Self::Overloaded(_) | Self::Timeout(_) => ErrorKind::Retry,
            Self::Rejected(rejection) => rejection.kind(),
            Self::Invalid(_) | Self::TooManyShards { .. } => ErrorKind::Invalid,
            Self::Denied(_) => ErrorKind::Denied,
            Self::Unavailable(_) | Self::DiskFull(_) | Self::ShardUnavailable { .. } => {
                ErrorKind::Unavailable
            }
            Self::Bug(_) => ErrorKind::Bug,
        }
    }
}

impl From<InvalidRequest> for Rejection {
    fn from(error: InvalidRequest) -> Self {
        Self::Invalid(error.detail)
    }
}

impl Rejection {
    /// Returns the error's kind, which tells the caller how to react.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Conflict(_)
            | Self::Compacted { .. }
            | Self::LeaseExists { .. }
            | Self::NoSuchLease { .. } => ErrorKind::Conflict,
            Self::TooManySessions { .. }
            | Self::TooManyResults { .. }
            | Self::LockHeld(_)
            | Self::Aborted { .. }
            | Self::Moving => ErrorKind::Retry,
            Self::TooManyLeases { .. } | Self::TooManyPins { .. } => ErrorKind::Unavailable,
            Self::TooManyLeaseKeys { .. }
            | Self::FutureRevision { .. }
            | Self::SessionExpired
            | Self::OutsideWindow { .. }
            | Self::ResultDropped { .. }
            | Self::Invalid(_) => ErrorKind::Invalid,
        }
    }
}

impl From<OutOfMemory> for ReadError {
    fn from(error: OutOfMemory) -> Self {
        Self::Overloaded(error.to_string())
    }
}

impl From<OutOfMemory> for WriteFailure {
    fn from(error: OutOfMemory) -> Self {
        Self::Overloaded(error.to_string())
    }
}
