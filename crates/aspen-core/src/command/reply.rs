//! The replies of a group to commands, which are equal on every replica.

use serde::{Deserialize, Serialize};

use crate::codec::bounded::bounded_by;
use crate::{
    CommitReply, Key, KeyRange, LeaseId, LockHeld, OperationResult, ReadError, Revision, ShardId,
    TRANSACTION_OPERATIONS_MAX,
};

bounded_by!(results_bound, TRANSACTION_OPERATIONS_MAX);

/// The answer to one [`crate::Command`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// A transaction ran.
    Transaction(TransactionOutcome),
    /// The session is open.
    SessionOpen,
    /// History below this revision is gone.
    Compacted {
        /// The horizon now in force.
        horizon: Revision,
    },
    /// The command had no effect.
    Rejected(Rejection),
    /// The lease is granted.
    LeaseGranted {
        /// Its id.
        lease: LeaseId,
        /// Its time to live, in milliseconds.
        ttl_ms: u64,
    },
    /// The lease has ended and its keys are deleted.
    LeaseRevoked {
        /// The group's revision afterwards, which is the revision of the deletions if there were
        /// any.
        revision: Revision,
        /// How many keys were deleted.
        keys: u64,
    },
    /// Leases have ended and their keys are deleted.
    LeasesExpired {
        /// The group's revision afterwards, which is the revision of the deletions if there were
        /// any.
        revision: Revision,
        /// How many leases ended.
        leases: u64,
        /// How many keys were deleted.
        keys: u64,
    },
    /// The revision is pinned.
    RevisionPinned {
        /// The revision.
        revision: Revision,
    },
    /// A step of a cross-shard transaction was applied.
    Commit(CommitReply),
    /// A step of a load was carried out.
    Loaded {
        /// The group's revision after it.
        revision: Revision,
        /// Whether an earlier attempt had already applied all or part of it.
        is_repeated: bool,
    },
}

/// What a transaction did.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionOutcome {
    /// The group's revision after the transaction; its own revision when it changed anything.
    pub revision: Revision,
    /// Whether every compare held, and so which branch ran.
    pub succeeded: bool,
    /// One result per operation of the branch that ran.
    #[serde(with = "results_bound")]
    pub results: Vec<OperationResult>,
}

/// A cross-shard write has no single revision.
fn at_revision(revision: Revision) -> String {
    match revision {
        Revision::OF_SEVERAL_SHARDS => String::new(),
        _ => format!(" at revision {revision}"),
    }
}

/// Why a command had no effect (for [`Rejection::ResultDropped`]: no second effect).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Rejection {
    /// Something that was read has changed.
    #[error(transparent)]
    Conflict(#[from] Conflict),
    /// A read conflict refers to history that is gone, so it cannot be checked.
    #[error("{}", ReadError::Compacted { requested: *requested, horizon: *horizon })]
    Compacted {
        /// The revision asked for.
        requested: Revision,
        /// The oldest readable revision.
        horizon: Revision,
    },
    /// The command names a revision that the group has not reached.
    #[error("{}", ReadError::FutureRevision { requested: *requested, current: *current })]
    FutureRevision {
        /// The revision asked for.
        requested: Revision,
        /// The group's revision.
        current: Revision,
    },
    /// The session has expired or was never opened. An earlier attempt of the same write may have
    /// been applied.
    #[error("session has expired")]
    SessionExpired,
    /// The stamp is outside the session's window: the client has already acknowledged its result,
    /// or has more than [`crate::SESSION_WINDOW_MAX`] writes in flight.
    #[error("sequence {sequence} is outside the session's window [{floor}, {end})")]
    OutsideWindow {
        /// The stamp's sequence number.
        sequence: u64,
        /// The first number in the window.
        floor: u64,
        /// The end of the window, exclusive.
        end: u64,
    },
    /// Too many sessions are open.
    #[error("too many sessions: the limit is {limit} (SESSION_COUNT_MAX)")]
    TooManySessions {
        /// The limit.
        limit: u64,
    },
    /// A retry of a write that happened, whose result was too large to keep.
    #[error("the write happened{}; its result was too large to keep", at_revision(*revision))]
    ResultDropped {
        /// The group's revision after the write.
        revision: Revision,
    },
    /// The command breaks a limit or a rule that its sender should have checked.
    #[error("invalid command: {0}")]
    Invalid(String),
    /// The sessions of all clients together hold too many results. This attempt was not applied and
    /// never will be. Room is freed when clients acknowledge their results or their sessions end.
    #[error("too many results kept for retries: the limit is {limit} (SESSION_RESULTS_MAX)")]
    TooManyResults {
        /// The limit.
        limit: u64,
    },
    /// A lease with this id already exists.
    #[error("lease {lease} already exists")]
    LeaseExists {
        /// The id.
        lease: LeaseId,
    },
    /// The lease was never granted, or has ended.
    #[error("there is no lease {lease}, or it has ended")]
    NoSuchLease {
        /// The id.
        lease: LeaseId,
    },
    /// The group, or the memory of its leader, has reached its limit on leases.
    #[error("too many leases: the limit is {limit} ({})", lease_limit_name(*limit))]
    TooManyLeases {
        /// The limit.
        limit: u64,
    },
    /// The lease would exceed its limit on keys.
    #[error("lease {lease} would have more than {limit} keys (LEASE_KEYS_MAX)")]
    TooManyLeaseKeys {
        /// The lease.
        lease: LeaseId,
        /// The limit.
        limit: u64,
    },
    /// The group has reached its limit on pins.
    #[error("too many pinned revisions: the limit is {limit} (PIN_COUNT_MAX)")]
    TooManyPins {
        /// The limit.
        limit: u64,
    },
    /// A cross-shard transaction has locked something that the command accesses.
    #[error(transparent)]
    LockHeld(#[from] LockHeld),
    /// The cross-shard transaction was aborted, either by someone who waited too long for its
    /// locks, or because too many transactions that started after it were aborted.
    #[error("the transaction is aborted: it took too long, or its coordinator's clock is behind")]
    Aborted {
        /// A time in Unix milliseconds. Every transaction that started at or before it and was
        /// still undecided is aborted.
        floor_ms: u64,
    },
    /// The shard is closed because its keys are moving to other shards. Once their new location is
    /// certain, nodes return that instead of this rejection.
    #[error("the shard's keys are moving to other shards")]
    Moving,
}

/// A read conflict that failed: what was read has changed since.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("conflict on {key}{}: expected {expected}, found {actual}", of_shard(.shard))]
pub struct Conflict {
    /// The key that changed.
    pub key: Key,
    /// The key's shard, if the request involved several. The client fills it in; a group's own
    /// reply leaves it unset.
    #[serde(skip)]
    pub shard: Option<ShardId>,
    /// The range whose read it invalidates; `None` when the key itself was read.
    pub range: Option<KeyRange>,
    /// For a key: the `mod_revision` when it was read, 0 for absent. For a range: the revision at
    /// which it was read.
    pub expected: Revision,
    /// The revision of the key's last change, which is its deletion for a range conflict with a
    /// deleted key. It is 0 if the key itself was read and is now absent.
    pub actual: Revision,
}

fn lease_limit_name(limit: u64) -> &'static str {
    if limit == crate::LEASE_COUNT_MAX as u64 { "LEASE_COUNT_MAX" } else { "memory_bytes_max" }
}

fn of_shard(shard: &Option<ShardId>) -> String {
    shard.map_or_else(String::new, |shard| format!(" of shard {shard}"))
}
