//! The payload of a log entry: a batch of proposals.

use serde::{Deserialize, Serialize};

use crate::codec::bounded::bounded_by;
use crate::{
    ClientId, CommitStep, EXPIRE_LEASES_MAX, InternalCommand, LeaseId, LoadStep, Revision,
    SessionStamp, Transaction,
};

/// How many proposals one log entry may carry. Leaders batch far fewer; the limit bounds the cost
/// of decoding an entry.
pub const BATCH_PROPOSALS_MAX: usize = 16 * 1024;

bounded_by!(proposals_bound, BATCH_PROPOSALS_MAX);
bounded_by!(leases_bound, EXPIRE_LEASES_MAX);

/// A command that a group replicates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// A transaction.
    Transaction(Transaction),
    /// Opens a session, or keeps one that is open.
    OpenSession {
        /// The client's identity.
        client: ClientId,
    },
    /// Discards the history below a revision. Reads of that history fail with `Compacted`.
    Compact {
        /// The oldest revision that stays readable.
        horizon: Revision,
    },
    /// Grants a lease.
    GrantLease {
        /// Its id. [`LeaseId::UNCHOSEN`] until the leader has drawn one, which it does before the
        /// command is replicated.
        lease: LeaseId,
        /// Its time to live, in milliseconds.
        ttl_ms: u64,
    },
    /// Ends a lease and deletes its keys.
    RevokeLease {
        /// The lease.
        lease: LeaseId,
    },
    /// Ends leases that have expired by the leader's clock, and deletes their keys.
    ExpireLeases {
        /// The leases, at most [`EXPIRE_LEASES_MAX`]. They end in this order, as long as their keys
        /// fit within [`crate::DELETE_RANGE_KEYS_MAX`]. Leases that have already ended are skipped.
        #[serde(with = "leases_bound")]
        leases: Vec<ExpiringLease>,
    },
    /// Keeps a revision readable while a lease is in force; see [`crate::Pins`].
    PinRevision {
        /// The lease.
        lease: LeaseId,
        /// The revision; `None` for the newest when the command is applied.
        revision: Option<Revision>,
    },
    /// A step of a cross-shard transaction.
    Commit(CommitStep),
    /// A step of a load, which stores keys exactly as they were at their source.
    Load(LoadStep),
    /// A command that only a node proposes. It has no encoding here, so no message can carry it.
    // A skipped variant must stay last, or it would shift the tags that the others are decoded by.
    #[doc(hidden)]
    #[serde(skip)]
    Internal(Box<InternalCommand>),
}

impl Command {
    /// Returns the transaction, or the part of a cross-shard one, that the command carries.
    pub fn transaction(&self) -> Option<&Transaction> {
        match self {
            Self::Transaction(transaction) => Some(transaction),
            Self::Commit(step) => step.transaction(),
            Self::Internal(command) => command.transaction(),
            _ => None,
        }
    }

    /// Returns the internal command, if this is one.
    #[doc(hidden)]
    pub fn internal(&self) -> Option<&InternalCommand> {
        match self {
            Self::Internal(command) => Some(command),
            _ => None,
        }
    }

    /// Returns the command that [`InternalCommand::UseLeaseReserve`] wraps, or else this one.
    #[doc(hidden)]
    pub fn without_reserve(&self) -> &Self {
        match self.internal() {
            Some(InternalCommand::UseLeaseReserve(command)) => command,
            _ => self,
        }
    }
}

/// An expired lease. It identifies the grant too, because the id of an ended lease may be granted
/// again, and the new lease must not expire in place of the old one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpiringLease {
    /// The lease.
    pub lease: LeaseId,
    /// The number of the grant that created it.
    pub grant: u64,
}

/// A command, with the session stamp that ensures it is applied only once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    /// Who sent it; `None` for the store's own commands.
    pub session: Option<SessionStamp>,
    /// What to do.
    pub command: Command,
}

/// The payload of one log entry: proposals that waited together share one entry, so that Raft's
/// cost per entry is paid once for all of them. They are applied in order, each atomically.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProposalBatch {
    /// The leader's wall clock when it proposed, in Unix milliseconds. `apply` uses no other clock,
    /// and never lets it run backwards.
    pub time_ms: u64,
    /// The proposals, at most [`BATCH_PROPOSALS_MAX`].
    #[serde(with = "proposals_bound")]
    pub proposals: Vec<Proposal>,
}
