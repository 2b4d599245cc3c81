//! Errors of the coordination primitives.

use aspen_core::{
    Applied, ErrorKind, InvalidRequest, ReadError, Rejection, WatchError, WriteError, WriteFailure,
};
use aspen_txn::TransactionError;

/// Why an operation of a primitive failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CoordinationError {
    /// The primitive, or the place in its wait queue, was lost: the lease has ended, or the cluster
    /// was unreachable for so long that it may have. Another client may already hold the primitive.
    /// For a message, the visibility timeout has expired and it has been, or will be, redelivered.
    #[error("lease lost: it may have expired or been revoked")]
    LeaseLost,
    /// The caller's timeout expired. Nothing is held, and any place in the wait queue is released
    /// no later than when its lease expires.
    #[error("timed out")]
    DeadlinePassed,
    /// All members of the double barrier are already inside.
    #[error("the barrier is full: all {members} members have already entered")]
    Full {
        /// How many members there are.
        members: u32,
    },
    /// The request is invalid.
    #[error("invalid request: {0}")]
    Invalid(#[from] InvalidRequest),
    /// A transaction failed.
    #[error(transparent)]
    Transaction(TransactionError),
    /// A write failed.
    #[error(transparent)]
    Write(WriteError),
    /// A read failed.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A watch failed.
    #[error(transparent)]
    Watch(#[from] WatchError),
}

impl CoordinationError {
    /// Returns the error's kind, which tells the caller how to handle it.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::LeaseLost | Self::Full { .. } => ErrorKind::Conflict,
            Self::DeadlinePassed => ErrorKind::Retry,
            Self::Invalid(_) => ErrorKind::Invalid,
            Self::Transaction(error) => error.kind(),
            Self::Write(error) => error.kind(),
            Self::Read(error) => error.kind(),
            Self::Watch(error) => error.kind(),
        }
    }

    /// Returns whether the operation's change may have been applied, or may still be: a counter may
    /// have been incremented, or a message enqueued. Locks and similar primitives are never held
    /// after an error, because they are attached to a lease that expires.
    pub fn may_have_applied(&self) -> bool {
        match self {
            Self::Transaction(error) => error.may_have_committed(),
            Self::Write(error) => error.applied == Applied::Maybe,
            _ => false,
        }
    }
}

aspen_core::classify_error!(CoordinationError, CoordinationError::may_have_applied);

impl From<WriteError> for CoordinationError {
    fn from(error: WriteError) -> Self {
        match &error.failure {
            WriteFailure::Rejected(Rejection::NoSuchLease { .. }) => Self::LeaseLost,
            _ => Self::Write(error),
        }
    }
}

impl From<TransactionError> for CoordinationError {
    fn from(error: TransactionError) -> Self {
        match lease_is_gone(&error) {
            true => Self::LeaseLost,
            false => Self::Transaction(error),
        }
    }
}

/// Whether a transaction failed since the lease of its keys has ended.
fn lease_is_gone(error: &TransactionError) -> bool {
    match error {
        TransactionError::Commit(error) => {
            matches!(&error.failure, WriteFailure::Rejected(Rejection::NoSuchLease { .. }))
        }
        TransactionError::GaveUp { cause: Some(cause), .. } => lease_is_gone(cause),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use aspen_core::LeaseId;

    use super::*;

    #[test]
    fn a_lease_that_is_gone_is_an_error_of_its_own_wherever_it_shows() {
        let gone = WriteError::not_applied(Rejection::NoSuchLease { lease: LeaseId::new(7) });
        let commit = TransactionError::Commit(Box::new(gone.clone()));
        let cause = Some(Box::new(commit.clone()));
        let gave_up = TransactionError::GaveUp { attempts: 3, limit: "attempts_max", cause };
        for error in [gone.into(), commit.into(), CoordinationError::from(gave_up)] {
            assert_eq!(error, CoordinationError::LeaseLost);
            assert_eq!((error.kind(), error.may_have_applied()), (ErrorKind::Conflict, false));
        }
    }

    #[test]
    fn an_unknown_outcome_is_told() {
        let lost = || WriteError::maybe_applied(WriteFailure::Timeout(String::new()));
        assert!(CoordinationError::from(lost()).may_have_applied());
        let commit = TransactionError::CommitUnknown(Box::new(lost()));
        assert!(CoordinationError::from(commit).may_have_applied());
        assert!(!CoordinationError::DeadlinePassed.may_have_applied());
    }
}
