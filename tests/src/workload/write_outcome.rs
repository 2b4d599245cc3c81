//! Outcomes of writes, as far as their client knows.

use aspen_core::{Applied, Conflict, Rejection, Revision, TransactionOutcome};
use aspen_core::{WriteError, WriteFailure};

use crate::check::Violation;

/// What a shard tells writers during a restore.
pub(super) const BEING_RESTORED: &str = "is being restored";

/// The answer to one write.
#[derive(Debug)]
pub(super) enum WriteAnswer {
    /// It ran, one branch or the other.
    Done(TransactionOutcome),
    /// It did not run: something that it depended on has changed.
    Conflict(Conflict),
    /// It did not run and will not.
    Failed,
    /// It may have run, may still run, or may never run.
    Unknown,
}

/// The outcome of a write's changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WriteOutcome {
    /// They happened, and the group was at this revision right after.
    Applied(Revision),
    /// They did not happen and will not.
    NotApplied,
    /// They may have happened, may still happen, or may never happen.
    Unknown,
}

impl WriteAnswer {
    /// The outcome of the operations that run when the conditions hold.
    pub(super) fn outcome(&self) -> WriteOutcome {
        match self {
            Self::Done(outcome) if outcome.succeeded => WriteOutcome::Applied(outcome.revision),
            Self::Done(_) | Self::Conflict(_) | Self::Failed => WriteOutcome::NotApplied,
            Self::Unknown => WriteOutcome::Unknown,
        }
    }

    /// The answer that an error amounts to.
    ///
    /// # Errors
    /// The error is one that a well-formed write never gets.
    pub(super) fn from_error(error: WriteError) -> Result<Self, Violation> {
        match (error.failure, error.applied) {
            (WriteFailure::Rejected(Rejection::Invalid(detail)), Applied::No)
                if detail.contains(BEING_RESTORED) =>
            {
                Ok(Self::Failed)
            }
            (
                failure @ (WriteFailure::Invalid(_)
                | WriteFailure::Bug(_)
                | WriteFailure::Rejected(
                    // Every revision that a workload names came from an answer, and each replica
                    // applies all entries up to it before it applies the write.
                    Rejection::Invalid(_) | Rejection::FutureRevision { .. },
                )),
                _,
            ) => Err(Violation::new("well-formed writes are served", failure.to_string())),
            (WriteFailure::Rejected(Rejection::Conflict(conflict)), Applied::No) => {
                Ok(Self::Conflict(conflict))
            }
            (_, Applied::No) => Ok(Self::Failed),
            (_, Applied::Maybe) => Ok(Self::Unknown),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(error: WriteError) -> WriteOutcome {
        WriteAnswer::from_error(error).unwrap().outcome()
    }

    #[test]
    fn only_an_error_that_says_so_leaves_the_outcome_open() {
        let timeout = WriteFailure::Timeout("late".to_owned());
        assert_eq!(outcome(WriteError::not_applied(timeout.clone())), WriteOutcome::NotApplied);
        assert_eq!(outcome(WriteError::maybe_applied(timeout)), WriteOutcome::Unknown);
        let expired = Rejection::SessionExpired;
        assert_eq!(outcome(WriteError::maybe_applied(expired)), WriteOutcome::Unknown);
    }

    #[test]
    fn errors_that_a_well_formed_write_never_meets_are_violations() {
        let bug = WriteFailure::Bug("reply of another kind".to_owned());
        assert!(WriteAnswer::from_error(WriteError::maybe_applied(bug)).is_err());
        let (requested, current) = (Revision::new(9), Revision::new(8));
        let future = Rejection::FutureRevision { requested, current };
        assert!(WriteAnswer::from_error(WriteError::not_applied(future)).is_err());
    }
}
