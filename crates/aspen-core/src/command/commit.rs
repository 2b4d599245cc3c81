//! The steps of the two-phase commit over several shards; see `docs/protocol/commit.md`.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::codec::bounded::bounded_by;
use crate::{
    InvalidRequest, OperationResult, Revision, ShardId, TRANSACTION_OPERATIONS_MAX, Transaction,
    TransactionOutcome,
};

/// How many shards one transaction may touch beside its coordinator's: all that a store can have.
pub const PARTICIPANTS_MAX: usize = 255;

/// The longest lock time of a transaction, in milliseconds: after it, whoever waits for the locks
/// may have the transaction aborted. A longer time makes others wait for coordinators that are
/// gone.
pub const LOCK_MS_MAX: u64 = 60 * 1000;

/// How far a transaction's begin may be ahead of a group's clock, in milliseconds. Transactions
/// that began before a floor are never committed, and the floor follows the ids of transactions: an
/// id from the far future would leave no room for others. The limit is far above the difference
/// between clocks that are set at all.
pub const BEGUN_AHEAD_MS_MAX: u64 = 24 * 60 * 60 * 1000;

/// How many prepared transactions a shard holds. One more is refused with the oldest of them, so
/// that the refused client resolves that one. Every replica holds them in memory.
pub const PREPARED_COUNT_MAX: usize = 10_000;

/// How many bytes of keys, values and ranges the prepared transactions of a shard may carry,
/// together; the next is refused as by [`PREPARED_COUNT_MAX`].
pub const PREPARED_BYTES_MAX: usize = 64 * 1024 * 1024;

/// How many ranges the prepared transactions of a shard may lock, together; the next is refused as
/// by [`PREPARED_COUNT_MAX`]. While there are any, every write is checked against all of them.
pub const RANGE_LOCKS_MAX: usize = 1_000;

/// How many commit records a shard keeps. One more is refused with the oldest of them, so that the
/// refused client finishes that transaction.
pub const COMMIT_RECORDS_MAX: usize = 10_000;

/// How many abort records a shard keeps. One more drops the oldest, and with it every undecided
/// transaction that began no later. A higher limit drops fewer slow transactions.
pub const ABORT_RECORDS_MAX: usize = 10_000;

/// How many outcomes of finished, committed transactions a shard keeps for coordinators that have
/// not received them. One more drops the oldest; a coordinator that asks after that learns only
/// that the outcome is unknown.
pub const FINISHED_RECORDS_MAX: usize = 10_000;

const _: () = assert!(crate::TRANSACTION_BYTES_MAX <= PREPARED_BYTES_MAX);

bounded_by!(participants_bound, PARTICIPANTS_MAX);
bounded_by!(results_bound, TRANSACTION_OPERATIONS_MAX);

/// One attempt of a transaction over several shards. Ids are ordered by when their transactions
/// began, as far as their coordinators' clocks say.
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

    /// Bytes that sort as the ids do: the time big-endian, then the nonce.
    pub fn to_bytes(self) -> [u8; Self::BYTES] {
        let mut bytes = [0; Self::BYTES];
        bytes[..8].copy_from_slice(&self.begun_ms.to_be_bytes());
        bytes[8..].copy_from_slice(&self.nonce);
        bytes
    }

    /// The id of these bytes.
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

/// One step of a transaction over several shards, proposed to one of them.
///
/// `Prepare` and `Decide` must bear a session stamp, so that a delayed duplicate has no second
/// effect; the others may be repeated by anyone at any time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CommitStep {
    /// Locks what a participant's part of the transaction touches, if nothing that it read has
    /// changed, and keeps its operations until the outcome is known.
    Prepare {
        /// The transaction.
        id: TransactionId,
        /// Which shard decides.
        coordinator: ShardId,
        /// After this long whoever waits for the locks may have the transaction aborted, in
        /// milliseconds, at most [`LOCK_MS_MAX`].
        lock_ms: u64,
        /// The part: read conflicts, and the operations of one branch in `success`.
        transaction: Transaction,
    },
    /// Commits at the coordinator shard, if nothing that its part read has changed there.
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
        /// The part.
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
        /// Whether its coordinator knows the outcome. Otherwise the shard keeps it, as long as
        /// there is room.
        told: bool,
    },
}

impl CommitStep {
    /// Checks the step's limits as a group does, at this time of its clock in Unix milliseconds.
    ///
    /// # Errors
    /// Names the limit that is exceeded.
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

    /// Checks the step's limits, but for the clock.
    ///
    /// # Errors
    /// Names the limit that is exceeded.
    pub fn validate(&self) -> Result<(), InvalidRequest> {
        match self {
            Self::Prepare { lock_ms, transaction, .. } => {
                validate_part(*lock_ms, transaction)?;
                InvalidRequest::check_limit(
                    "RANGE_LOCKS_MAX",
                    RANGE_LOCKS_MAX,
                    transaction.range_count(),
                )
            }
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

    /// Whether no caller waits for it: it finishes a committed transaction, whose caller was
    /// answered at the commit. A leader may delay it for a moment, to batch it with other
    /// proposals.
    pub fn is_patient(&self) -> bool {
        matches!(self, Self::Finish { commit: true, .. })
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

/// The answer to a [`CommitStep`] that was carried out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CommitReply {
    /// To `Prepare`: it is locked.
    Prepared {
        /// The results that the operations will have, one each. What the transaction itself creates
        /// has [`Revision::OF_SEVERAL_SHARDS`] in place of a revision.
        #[serde(with = "results_bound")]
        results: Vec<OperationResult>,
    },
    /// To `Decide`: it is committed.
    Decided(TransactionOutcome),
    /// To `Finish`: the shard holds nothing for the transaction any more.
    Finished {
        /// The group's revision after it.
        revision: Revision,
    },
    /// To `Resolve`, and to a `Decide` of what is committed already.
    Resolved(Resolution),
    /// To `Forget`: there is no record any more.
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
    /// It began so long ago that its record is gone. It will not be committed any more; if it was,
    /// every participant has finished it, so that locks held for it may be released.
    Unknown,
}

/// A refusal because of a lock of an unfinished transaction over several shards. Nothing was
/// changed. The request can succeed once the holder is finished, which its coordinator shard may
/// have decided already.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("held by transaction {holder}, which shard {coordinator} decides")]
pub struct LockHeld {
    /// The transaction.
    pub holder: TransactionId,
    /// The shard that decides it.
    pub coordinator: ShardId,
    /// The holder's lock time, in milliseconds. Whoever has waited for so long, by their own clock,
    /// may have the transaction aborted if it is undecided.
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
            (prepare(1, ranges), "RANGE_LOCKS_MAX"),
            (prepare(1, compares), "no compares"),
            (decide(PARTICIPANTS_MAX + 1), "PARTICIPANTS_MAX"),
            (decide(0), "one shard"),
        ] {
            let error = step.validate().unwrap_err().to_string();
            assert!(error.contains(name), "{error}");
        }
        prepare(LOCK_MS_MAX, Transaction::default()).validate().unwrap();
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
