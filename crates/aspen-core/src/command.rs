//! The commands that a group replicates: one form of transaction and a few others.

mod access;
mod atomic;
mod commit;
mod compare;
mod internal;
mod load;
mod operation;
mod proposal;
mod reply;
mod transaction;
mod write_command;

pub use access::{Access, LockMode, Span};
pub use atomic::{ATOMIC_BYTES_MAX, AtomicEffect, AtomicOperation};
pub use commit::{
    ABORT_RECORDS_MAX, BEGUN_AHEAD_MS_MAX, COMMIT_RECORDS_MAX, CommitReply, CommitStep,
    FINISHED_RECORDS_MAX, LOCK_MS_MAX, LockHeld, PARTICIPANTS_MAX, PREPARED_BYTES_MAX,
    PREPARED_COUNT_MAX, RANGE_LOCKS_MAX, Resolution, TransactionId,
};
pub use compare::{Compare, CompareOperator, CompareTarget, ReadConflict};
pub use internal::InternalCommand;
pub use load::{LOAD_ENTRIES_MAX, LOAD_LEASES_MAX, LOAD_REVISION_MAX, LoadEntry, LoadId, LoadStep};
pub use operation::{Operation, OperationResult};
pub use proposal::{BATCH_PROPOSALS_MAX, Command, ExpiringLease, Proposal, ProposalBatch};
pub use reply::{Conflict, Rejection, Reply, TransactionOutcome};
pub use transaction::{
    DELETE_RANGE_KEYS_MAX, TRANSACTION_BYTES_MAX, TRANSACTION_OPERATIONS_MAX, Transaction,
};
pub use write_command::WriteCommand;
