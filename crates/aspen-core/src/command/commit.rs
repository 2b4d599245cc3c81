//! The steps of the two-phase commit over several shards; see `docs/protocol/commit.md`.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::codec::bounded::bounded_by;
use crate::{
    InvalidRequest, OperationResult, Revision, ShardId, TRANSACTION_OPERATIONS_MAX, Transaction,
    TransactionOutcome,
};

/// The maximum number of shards in a transaction besides its coordinator shard. This covers all the
/// shards that a store can have.
pub const PARTICIPANTS_MAX: usize = 255;

/// The maximum lock time of a transaction, in milliseconds. After the lock time, anyone waiting for
/// the locks may have the transaction aborted. A longer time makes others wait longer for a failed
/// coordinator.
pub const LOCK_MS_MAX: u64 = 60 * 1000;

/// How far a transaction's start time may be ahead of a group's clock, in milliseconds.
/// Transactions that started before a floor are never committed, and the floor advances with
/// transaction ids, so an id from the far future would lock out all others. The limit is far above
/// the skew between any clocks that have been set.
pub const BEGUN_AHEAD_MS_MAX: u64 = 24 * 60 * 60 * 1000;

/// The maximum number of prepared transactions per shard. A further one is rejected with an error
/// that names the oldest, so that the client can resolve it. Every replica holds them in memory.
pub const PREPARED_COUNT_MAX: usize = 10_000;

/// The maximum total size of the keys, values and ranges in a shard's prepared transactions, in
/// bytes. Further transactions are rejected as for [`PREPARED_COUNT_MAX`].
pub const PREPARED_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The maximum number of a shard's prepared transactions that lock ranges. Further ones are
/// rejected as for [`PREPARED_COUNT_MAX`]. Every write is checked against each of them. A
/// prepare that is logged under its own tag counts each of its ranges instead.
pub const RANGE_LOCKS_MAX: usize = 1_000;

/// The maximum number of commit records per shard. A further one is rejected with an error that
/// names the oldest, so that the client can finish that transaction.
pub const COMMIT_RECORDS_MAX: usize = 10_000;

/// The maximum number of abort records per shard. A further one evicts the oldest, which also
/// aborts every undecided transaction that started no later than it. A higher limit aborts fewer
/// slow transactions.
pub const ABORT_RECORDS_MAX: usize = 10_000;

/// The maximum number of outcomes of finished, committed transactions that a shard keeps for
/// coordinators that have not received them. A further one evicts the oldest; a coordinator that
/// asks for an evicted outcome learns only that it is unknown.
pub const FINISHED_RECORDS_MAX: usize = 10_000;

const _: () = assert!(crate::TRANSACTION_BYTES_MAX <= PREPARED_BYTES_MAX);

bounded_by!(participants_bound, PARTICIPANTS_MAX);
bounded_by!(results_bound, TRANSACTION_OPERATIONS_MAX);

/// Identifies one attempt of a cross-shard transaction. Ids are ordered by start time, according to
/// their coordinators' clocks.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct TransactionId {
    /// When it began, in Unix milliseconds by its coordinator's clock. Used only for ordering.
    pub begun_ms: u64,
    /// Drawn at random.
    pub nonce: [u8; 16],
}

impl TransactionId {
    /// The length of [`TransactionId::to_bytes`].
    pub const BYTES: usize = 24;

    /// Returns an order-preserving encoding: the big-endian time, followed by the nonce.
    pub fn to_bytes(self) -> [u8; Self::BYTES] {
        let mut bytes = [0; Self::BYTES];
        bytes[..8].copy_from_slice(&self.begun_ms.to_be_bytes());
        bytes[8..].copy_from_slice(&self.nonce);
        bytes
    }

    /// Decodes an id from its bytes.
    pub fn from_bytes(bytes: [u8; Self::BYTES]) -> Self {
        let [a, b, c, d, e, f, g, h, nonce @ ..] = bytes;
        Self { begun_ms: u64::from_be_bytes([a, b, c, d, e, f, g, h]), nonce }
    }
}

impl fmt::Display for TransactionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.begun_ms, data_encoding::HEXLOWER.encode(&self.nonce))
    }
}

/// One step of a cross-shard transaction, proposed to one of its shards.
///
/// `Prepare` and `Decide` must carry a session stamp, so that a delayed duplicate has no effect.
/// Anyone may repeat the other steps at any time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CommitStep {
    /// Locks what a participant's part of the transaction touches, if nothing that it read has
    /// changed, and keeps its operations until the outcome is known.
    Prepare {
        /// The transaction.
        id: TransactionId,
        /// The shard that decides the outcome.
        coordinator: ShardId,
        /// The time after which anyone waiting for the locks may have the transaction aborted, in
        /// milliseconds, at most [`LOCK_MS_MAX`].
        lock_ms: u64,
        /// The part: read conflicts, and the operations of one branch in `success`.
        transaction: Transaction,
    },
    /// Commits at the coordinator shard, if nothing that its part read has changed there. See
    /// also [`CommitStep::decides_prepared`].
    Decide {
        /// The transaction.
        id: TransactionId,
        /// This shard.
        coordinator: ShardId,
        /// Every shard that is prepared, at least one and at most [`PARTICIPANTS_MAX`].
        #[serde(with = "participants_bound")]
        participants: Vec<ShardId>,
        /// After this long others may finish the transaction, in milliseconds, at most
        /// [`LOCK_MS_MAX`].
        lock_ms: u64,
        /// This shard's part of the transaction.
        transaction: Transaction,
    },
    /// Tells a participant the outcome.
    Finish {
        /// The transaction.
        id: TransactionId,
        /// Whether it is committed.
        commit: bool,
    },
    /// Asks the coordinator shard for the outcome.
    Resolve {
        /// The transaction.
        id: TransactionId,
        /// Whether to abort it if it is undecided; only for callers that have waited for the lock
        /// time.
        abort: bool,
    },
    /// Tells the coordinator shard that every participant has finished.
    Forget {
        /// The transaction.
        id: TransactionId,
        /// Whether the coordinator knows the outcome. If not, the shard keeps the outcome as long
        /// as there is room.
        told: bool,
    },
}

impl CommitStep {
    /// Checks the step's limits as a group does when its clock reads `clock_ms`, in Unix
    /// milliseconds.
    ///
    /// # Errors
    /// Returns an error that names the exceeded limit.
    pub fn validate_at(&self, clock_ms: u64) -> Result<(), InvalidRequest> {
        let begun_ms = match self {
            Self::Prepare { id, .. } | Self::Decide { id, .. } | Self::Resolve { id, .. } => {
                id.begun_ms
            }
            Self::Finish { .. } | Self::Forget { .. } => 0,
        };
        if begun_ms.saturating_sub(clock_ms) > BEGUN_AHEAD_MS_MAX {
            return Err(InvalidRequest::new(format!(
                "the transaction began at {begun_ms} ms, more than {BEGUN_AHEAD_MS_MAX} ms \
                 (BEGUN_AHEAD_MS_MAX) ahead of the group's clock, {clock_ms} ms: set the clocks"
            )));
        }
        self.validate()
    }

    /// Checks the step's limits, except the one that depends on the clock.
    ///
    /// # Errors
    /// Returns an error that names the exceeded limit.
    pub fn validate(&self) -> Result<(), InvalidRequest> {
        match self {
            Self::Prepare { lock_ms, transaction, .. } => validate_part(*lock_ms, transaction),
            Self::Decide { participants, lock_ms, transaction, .. } => {
                let count = participants.len();
                InvalidRequest::check_limit("PARTICIPANTS_MAX", PARTICIPANTS_MAX, count)?;
                if participants.is_empty() {
                    let detail = "a transaction of one shard is a write of that shard";
                    return Err(InvalidRequest::new(detail));
                }
                validate_part(*lock_ms, transaction)
            }
            Self::Finish { .. } | Self::Resolve { .. } | Self::Forget { .. } => Ok(()),
        }
    }

    /// Returns whether no caller is waiting for this step: it finishes a committed transaction,
    /// whose caller got its reply at the commit. A leader may delay such a step briefly to batch it
    /// with other proposals.
    pub fn is_patient(&self) -> bool {
        matches!(self, Self::Finish { commit: true, .. })
    }

    /// Returns the transaction, its coordinator shard and its other participants, if this step
    /// decides a transaction that its coordinator shard has prepared too. Such a `Decide` lists
    /// that shard as a participant and has an empty part. It may only follow a
    /// [`crate::Participant::validate_now`].
    pub fn decides_prepared(&self) -> Option<(TransactionId, ShardId, Vec<ShardId>)> {
        let Self::Decide { id, coordinator, participants, transaction, .. } = self else {
            return None;
        };
        let others = participants.iter().copied().filter(|shard| shard != coordinator);
        (participants.contains(coordinator) && *transaction == Transaction::default())
            .then(|| (*id, *coordinator, others.collect()))
    }

    /// The part of the transaction that it carries.
    pub fn transaction(&self) -> Option<&Transaction> {
        match self {
            Self::Prepare { transaction, .. } | Self::Decide { transaction, .. } => {
                Some(transaction)
            }
            Self::Finish { .. } | Self::Resolve { .. } | Self::Forget { .. } => None,
        }
    }
}

fn validate_part(lock_ms: u64, transaction: &Transaction) -> Result<(), InvalidRequest> {
    InvalidRequest::check_limit("LOCK_MS_MAX", LOCK_MS_MAX, lock_ms)?;
    transaction.validate()?;
    match transaction.compares.is_empty() && transaction.failure.is_empty() {
        true => Ok(()),
        false => Err(InvalidRequest::new(
            "a part of a transaction over several shards has one branch and no compares",
        )),
    }
}

/// The reply to a successful [`CommitStep`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CommitReply {
    /// Reply to `Prepare`: the locks are held.
    Prepared {
        /// The result that each operation will have. Anything that the transaction itself creates
        /// has [`Revision::OF_SEVERAL_SHARDS`] in place of a revision.
        #[serde(with = "results_bound")]
        results: Vec<OperationResult>,
    },
    /// Reply to `Decide`: the transaction is committed.
    Decided(TransactionOutcome),
    /// Reply to `Finish`: the shard no longer holds anything for the transaction.
    Finished {
        /// The group's revision after it.
        revision: Revision,
    },
    /// Reply to `Resolve`, and to `Decide` for a transaction that is already committed.
    Resolved(Resolution),
    /// Reply to `Forget`: the record is gone.
    Forgotten,
}

/// The outcome of a transaction, as its coordinator shard knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Resolution {
    /// It is committed.
    Committed {
        /// The shards that must finish it, at most [`PARTICIPANTS_MAX`]; none when all have.
        #[serde(with = "participants_bound")]
        participants: Vec<ShardId>,
    },
    /// It is not committed and never will be.
    Aborted,
    /// Neither committed nor aborted yet.
    Undecided,
    /// The transaction is so old that its record is gone. It can no longer commit. If it did
    /// commit, every participant has finished it, so any locks held for it may be released.
    Unknown,
}

/// A rejection caused by a lock that an unfinished cross-shard transaction holds. Nothing was
/// changed. The request can succeed once the holder has finished; its coordinator shard may already
/// have decided the outcome.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("held by transaction {holder}, which shard {coordinator} decides")]
pub struct LockHeld {
    /// The transaction.
    pub holder: TransactionId,
    /// The shard that decides it.
    pub coordinator: ShardId,
    /// The holder's lock time, in milliseconds. A caller that has waited this long by its own clock
    /// may have the transaction aborted if it is still undecided.
    pub lock_ms: u64,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Compare, Key, KeyRange, ReadConflict};

    fn prepare(lock_ms: u64, transaction: Transaction) -> CommitStep {
        let (id, coordinator) = (TransactionId::default(), ShardId::new(1));
        CommitStep::Prepare { id, coordinator, lock_ms, transaction }
    }

    #[test]
    fn ids_sort_as_their_bytes() {
        let id = |begun_ms, first| {
            let mut nonce = [7; 16];
            nonce[0] = first;
            TransactionId { begun_ms, nonce }
        };
        let ids = [id(0, 9), id(1, 0), id(1, 1), id(256, 0), id(u64::MAX, 0)];
        assert!(ids.is_sorted());
        assert!(ids.map(TransactionId::to_bytes).is_sorted());
        assert_eq!(ids.map(|id| TransactionId::from_bytes(id.to_bytes())), ids);
        assert_eq!(id(5, 7).to_string(), format!("5-{}", "07".repeat(16)));
    }

    #[test]
    fn steps_beyond_their_limits_name_them() {
        let range = ReadConflict::Range { range: KeyRange::all(), read_revision: Revision::ZERO };
        let ranges = Transaction {
            read_conflicts: vec![range; RANGE_LOCKS_MAX + 1],
            ..Transaction::default()
        };
        let compares = Transaction {
            compares: vec![Compare::absent(Key::try_from("k").unwrap())],
            ..Transaction::default()
        };
        let decide = |others| CommitStep::Decide {
            id: TransactionId::default(),
            coordinator: ShardId::new(0),
            participants: vec![ShardId::new(1); others],
            lock_ms: 1,
            transaction: Transaction::default(),
        };
        for (step, name) in [
            (prepare(LOCK_MS_MAX + 1, Transaction::default()), "LOCK_MS_MAX"),
            (prepare(1, compares), "no compares"),
            (decide(PARTICIPANTS_MAX + 1), "PARTICIPANTS_MAX"),
            (decide(0), "one shard"),
        ] {
            let error = step.validate().unwrap_err().to_string();
            assert!(error.contains(name), "{error}");
        }
        prepare(LOCK_MS_MAX, ranges).validate().unwrap();
    }

    #[test]
    fn what_began_in_a_far_future_is_refused() {
        let resolve = |begun_ms| {
            let id = TransactionId { begun_ms, nonce: [0; 16] };
            CommitStep::Resolve { id, abort: true }
        };
        for begun_ms in [0, 7, 7 + BEGUN_AHEAD_MS_MAX] {
            assert_eq!(resolve(begun_ms).validate_at(7), Ok(()));
        }
        for begun_ms in [8 + BEGUN_AHEAD_MS_MAX, u64::MAX] {
            let error = resolve(begun_ms).validate_at(7).unwrap_err().to_string();
            assert!(error.contains("BEGUN_AHEAD_MS_MAX"), "{error}");
        }
    }
}
