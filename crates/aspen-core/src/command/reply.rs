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
        /// The group's revision after it; that of the deletions when there were any.
        revision: Revision,
        /// How many keys were deleted.
        keys: u64,
    },
    /// Leases have ended and their keys are deleted.
    LeasesExpired {
        /// The group's revision after it; that of the deletions when there were any.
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
    /// A step of a transaction over several shards was carried out.
    Commit(CommitReply),
    /// A step of a load was carried out.
    Loaded {
        /// The group's revision after it.
        revision: Revision,
        /// Whether an earlier attempt had done it already, all of it or a part.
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
    /// The session is not open: it expired, or never was. An earlier attempt of the same write may
    /// have happened.
    #[error("session has expired")]
    SessionExpired,
    /// The stamp lies outside the session's window: the client has confirmed its result already, or
    /// has more than [`crate::SESSION_WINDOW_MAX`] writes open.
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
    #[error("{limit} sessions are open (SESSION_COUNT_MAX)")]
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
    /// The sessions of all clients keep too many results. This attempt was not applied, nor will it
    /// be; clients that confirm their results, or whose sessions end, make room.
    #[error("{limit} results of writes are kept for retries (SESSION_RESULTS_MAX)")]
    TooManyResults {
        /// The limit.
        limit: u64,
    },
    /// A lease of this id is granted already.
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
    /// The group has as many leases as it may have.
    #[error("{limit} leases are granted (LEASE_COUNT_MAX)")]
    TooManyLeases {
        /// The limit.
        limit: u64,
    },
    /// The lease would have more keys than it may have.
    #[error("lease {lease} would have more than {limit} keys (LEASE_KEYS_MAX)")]
    TooManyLeaseKeys {
        /// The lease.
        lease: LeaseId,
        /// The limit.
        limit: u64,
    },
    /// The group has as many pins as it may have.
    #[error("{limit} revisions are pinned (PIN_COUNT_MAX)")]
    TooManyPins {
        /// The limit.
        limit: u64,
    },
    /// Something that the command touches is held by a transaction over several shards.
    #[error(transparent)]
    LockHeld(#[from] LockHeld),
    /// The transaction over several shards is aborted: by someone who has waited too long for its
    /// locks, or because too many transactions that began after it were aborted.
    #[error("the transaction is aborted: it took too long, or its coordinator's clock is behind")]
    Aborted {
        /// Every transaction that began at or before this and was undecided then is aborted, in
        /// Unix milliseconds.
        floor_ms: u64,
    },
    /// The shard is closed because its keys move to other shards. Nodes answer in its place where
    /// the keys are once that is certain.
    #[error("the keys of the shard are moving to others")]
    Moving,
}

/// A read conflict that failed: what was read has changed since.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("conflict on {key}{}: expected {expected}, found {actual}", of_shard(.shard))]
pub struct Conflict {
    /// The key that changed.
    pub key: Key,
    /// Its shard, when several were asked. The client fills it in; a group's own answer has none.
    #[serde(skip)]
    pub shard: Option<ShardId>,
    /// The range whose read it invalidates; `None` when the key itself was read.
    pub range: Option<KeyRange>,
    /// For a key: the `mod_revision` when it was read, 0 for absent. For a range: the revision at
    /// which it was read.
    pub expected: Revision,
    /// The revision of the key's last change (of its deletion, for a range conflict with a
    /// deleted key); 0 when the key is absent now and was read itself.
    pub actual: Revision,
}

fn of_shard(shard: &Option<ShardId>) -> String {
    shard.map_or_else(String::new, |shard| format!(" of shard {shard}"))
}
