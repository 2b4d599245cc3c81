//! The errors of transactions.

use aspen_core::{
    Applied, Conflict, ErrorKind, InvalidKey, InvalidRequest, KeyRange, ReadError, Rejection,
    Revision, ValueTooLarge, WriteError, WriteFailure,
};

/// An error from a transaction or from [`crate::Database::run`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransactionError {
    /// Data that the transaction read has changed. Nothing was written.
    #[error("{}", describe(.0))]
    Conflict(Conflict),
    /// The read revision has been compacted, because the transaction ran for longer than history is
    /// retained. Nothing was written.
    #[error(
        "the transaction's read revision {read_revision} is compacted; the oldest readable \
         revision is {horizon}"
    )]
    Compacted {
        /// The revision at which the transaction reads.
        read_revision: Revision,
        /// The oldest readable revision.
        horizon: Revision,
    },
    /// The transaction is older than `age_ms_max`. Nothing was written.
    #[error(
        "the transaction is too old: its first read was more than {age_ms_max} ms ago (age_ms_max)"
    )]
    TooOld {
        /// The limit.
        age_ms_max: u64,
    },
    /// The key, or a key in the range, contains a versionstamp that is not known until this
    /// transaction commits.
    #[error("cannot read {} before the commit: this transaction versionstamps it", name_of(.range))]
    Unreadable {
        /// The key, or the range in which it may lie.
        range: KeyRange,
    },
    /// The transaction violates a limit or a rule, which the message names.
    #[error("invalid transaction: {0}")]
    Invalid(InvalidRequest),
    /// A read failed.
    #[error("read failed: {0}")]
    Read(ReadError),
    /// A revision could not be pinned or unpinned.
    #[error("pin failed: {0}")]
    Pin(Box<WriteError>),
    /// The commit failed and will never take effect.
    #[error("commit failed: {0}")]
    Commit(Box<WriteError>),
    /// The transaction may have committed, or may still commit. Check before you run it again.
    #[error("the outcome of the commit is unknown: {0}")]
    CommitUnknown(Box<WriteError>),
    /// The transaction has already committed or failed to commit.
    #[error("the transaction has already finished")]
    Finished,
    /// The run reached its attempt limit or its timeout. Nothing was written, unless the cause is
    /// [`TransactionError::CommitUnknown`].
    #[error("gave up after {attempts} attempts ({limit}){}", after(.cause))]
    GaveUp {
        /// The number of times the closure was started.
        attempts: u32,
        /// The option that set the limit.
        limit: &'static str,
        /// Why the last attempt failed; `None` when the first one timed out.
        cause: Option<Box<TransactionError>>,
    },
}

fn describe(conflict: &Conflict) -> String {
    let Conflict { key, shard, range, expected, actual } = conflict;
    let shard = shard.map_or_else(String::new, |shard| format!(" (shard {shard})"));
    let what = match range {
        None if *actual == Revision::ZERO => {
            format!(
                "conflict: key {key} was read at its revision {expected} and has since been \
                 deleted"
            )
        }
        None if *expected == Revision::ZERO => {
            format!("conflict: key {key} was read as absent and is now at its revision {actual}")
        }
        None => {
            format!(
                "conflict: key {key} was read at its revision {expected} and is now at {actual}"
            )
        }
        Some(range) => format!(
            "conflict: range {} was read at revision {expected} and its key {key} changed at \
             revision {actual}",
            name_of(range)
        ),
    };
    what + &shard
}

fn name_of(range: &KeyRange) -> String {
    match (range.single_key(), &range.end) {
        (Some(key), _) => format!("key {key}"),
        (None, Some(end)) => {
            format!("[{}, {})", range.start.escape_ascii(), end.escape_ascii())
        }
        (None, None) => format!("[{}, the last key]", range.start.escape_ascii()),
    }
}

fn after(cause: &Option<Box<TransactionError>>) -> String {
    cause.as_ref().map_or_else(String::new, |cause| format!(": {cause}"))
}

impl TransactionError {
    /// Returns the kind of the error, which tells the caller how to react.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Conflict(_) | Self::Compacted { .. } | Self::TooOld { .. } => ErrorKind::Conflict,
            Self::Unreadable { .. } | Self::Invalid(_) | Self::Finished => ErrorKind::Invalid,
            // The revision came from the store itself; a replica that lags, or a leader that has
            // been deposed, does not have it yet.
            Self::Read(ReadError::FutureRevision { .. }) => ErrorKind::Retry,
            Self::Read(error) => error.kind(),
            Self::Pin(error) | Self::Commit(error) | Self::CommitUnknown(error) => error.kind(),
            Self::GaveUp { cause, .. } => {
                cause.as_ref().map_or(ErrorKind::Retry, |cause| cause.kind())
            }
        }
    }

    /// Returns whether the transaction may have committed, or may still commit.
    pub fn may_have_committed(&self) -> bool {
        match self {
            Self::CommitUnknown(_) => true,
            Self::GaveUp { cause, .. } => {
                cause.as_ref().is_some_and(|cause| cause.may_have_committed())
            }
            _ => false,
        }
    }

    /// Returns whether the transaction may succeed if it is retried with fresh reads. Always false
    /// if the outcome is unknown, because a retry could apply the transaction twice.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::CommitUnknown(_) | Self::GaveUp { .. } => false,
            Self::Commit(error) if is_full(&error.failure) => false,
            error => matches!(
                error.kind(),
                ErrorKind::Conflict
                    | ErrorKind::Retry
                    | ErrorKind::Refresh
                    | ErrorKind::Unavailable
            ),
        }
    }

    fn compacted(read_revision: Revision, horizon: Revision) -> Self {
        Self::Compacted { read_revision, horizon }
    }

    /// The error of a transaction for a failed read.
    pub(crate) fn of_read(error: ReadError) -> Self {
        match error {
            ReadError::Compacted { requested, horizon } => Self::compacted(requested, horizon),
            ReadError::Invalid(invalid) => Self::Invalid(invalid),
            error => Self::Read(error),
        }
    }

    /// Converts the failure of a cross-shard snapshot, which may take locks but commits nothing.
    pub(crate) fn of_snapshot(error: WriteError) -> Self {
        Self::of_read(match error.failure {
            WriteFailure::NotLeader(hint) => hint.into(),
            WriteFailure::Moved(moved) => moved.into(),
            WriteFailure::Rejected(Rejection::LockHeld(held)) => held.into(),
            WriteFailure::NoSuchGroup(group) => ReadError::NoSuchGroup(group),
            WriteFailure::Overloaded(detail) => ReadError::Overloaded(detail),
            WriteFailure::Timeout(detail) => ReadError::Timeout(detail),
            WriteFailure::Unavailable(detail) => ReadError::Unavailable(detail),
            WriteFailure::Invalid(invalid) => invalid.into(),
            WriteFailure::Denied(detail) => ReadError::Denied(detail),
            WriteFailure::Bug(detail) => ReadError::Bug(detail),
            WriteFailure::ShardUnavailable { shard, detail } => {
                ReadError::ShardUnavailable { shard, detail }
            }
            WriteFailure::Rejected(Rejection::Invalid(detail)) => {
                InvalidRequest::new(detail).into()
            }
            other => match other.kind() {
                ErrorKind::Conflict => return Self::of_write(WriteError::not_applied(other)),
                ErrorKind::Invalid => InvalidRequest::new(other.to_string()).into(),
                ErrorKind::Retry => ReadError::Overloaded(other.to_string()),
                _ => ReadError::Unavailable(other.to_string()),
            },
        })
    }

    /// The error of a snapshot for a failed pin.
    pub(crate) fn of_pin(error: WriteError) -> Self {
        match error.failure {
            WriteFailure::Rejected(Rejection::Compacted { requested, horizon }) => {
                Self::compacted(requested, horizon)
            }
            // The request was valid, and whatever it pinned ends with its lease.
            _ if has_lost_session(&error) => {
                let failure = WriteFailure::Unavailable(error.failure.to_string());
                Self::Pin(WriteError { failure, ..error }.into())
            }
            _ => Self::Pin(error.into()),
        }
    }

    /// The error of a transaction for a failed commit.
    pub(crate) fn of_write(error: WriteError) -> Self {
        match error {
            WriteError { applied: Applied::Maybe, .. } => Self::CommitUnknown(error.into()),
            WriteError { failure: WriteFailure::Rejected(rejection), applied } => match rejection {
                Rejection::Conflict(conflict) => Self::Conflict(conflict),
                Rejection::Compacted { requested, horizon } => Self::compacted(requested, horizon),
                Rejection::Invalid(detail) => Self::Invalid(InvalidRequest::new(detail)),
                rejection => Self::Commit(WriteError { failure: rejection.into(), applied }.into()),
            },
            WriteError { failure: WriteFailure::Invalid(invalid), .. } => Self::Invalid(invalid),
            error => Self::Commit(error.into()),
        }
    }
}

aspen_core::classify_error!(TransactionError, TransactionError::may_have_committed);

impl From<InvalidRequest> for TransactionError {
    fn from(error: InvalidRequest) -> Self {
        Self::Invalid(error)
    }
}

impl From<InvalidKey> for TransactionError {
    fn from(error: InvalidKey) -> Self {
        Self::Invalid(error.into())
    }
}

impl From<ValueTooLarge> for TransactionError {
    fn from(error: ValueTooLarge) -> Self {
        Self::Invalid(error.into())
    }
}

/// Whether the session ended between two attempts to reach the shard.
pub(crate) fn has_lost_session(error: &WriteError) -> bool {
    use Rejection::{OutsideWindow, SessionExpired};
    matches!(error.failure, WriteFailure::Rejected(SessionExpired | OutsideWindow { .. }))
}

/// Returns whether a failure lasts until someone makes room.
fn is_full(failure: &WriteFailure) -> bool {
    matches!(
        failure,
        WriteFailure::DiskFull(_) | WriteFailure::Rejected(Rejection::TooManyLeases { .. })
    )
}

#[cfg(test)]
mod tests {
    use aspen_core::{Moved, ShardId};

    use super::*;
    use crate::moved::has_moved;

    #[test]
    fn a_commit_to_a_full_table_of_leases_is_not_retried() {
        let full = WriteError::not_applied(Rejection::TooManyLeases { limit: 1 });
        assert!(!TransactionError::Commit(full.into()).is_retryable());
    }

    #[test]
    fn a_pin_with_a_lost_session_can_be_retried() {
        let error = TransactionError::of_pin(WriteError::maybe_applied(Rejection::SessionExpired));
        assert!(error.is_retryable(), "{error}");
    }

    #[test]
    fn a_failed_snapshot_keeps_its_kind_and_mentions_no_commit() {
        let shard = ShardId::new(1);
        for failure in [
            WriteFailure::ShardUnavailable { shard, detail: String::new() },
            WriteFailure::Timeout(String::new()),
            WriteFailure::Denied(String::new()),
            WriteFailure::DiskFull(String::new()),
            Moved { epoch: 1, shard }.into(),
            Rejection::Moving.into(),
            Rejection::SessionExpired.into(),
        ] {
            let error = TransactionError::of_snapshot(WriteError::maybe_applied(failure.clone()));
            assert_eq!(error.kind(), failure.kind());
            assert_eq!(has_moved(&error), matches!(failure, WriteFailure::Moved(_)));
            assert!(
                !error.may_have_committed() && !error.to_string().contains("commit"),
                "{error}"
            );
        }
    }
}
