//! The meaning of each API's errors for the history.

use std::fmt::Display;

use aspen_core::{ReadError, SqlError};
use aspen_layers::index::IndexError;
use aspen_layers::query::QueryError;
use aspen_txn::TransactionError;

use crate::check::Violation;
use crate::workload::write_outcome::WriteOutcome;

/// Why an operation has no result.
pub(super) enum Failure {
    NotApplied,
    /// It may have taken effect, or may still do so.
    Unknown,
    /// No fault explains it.
    Broken(Violation),
}

impl Failure {
    pub(super) fn unexpected(detail: impl Display) -> Self {
        Self::Broken(Violation::new("well-formed requests are served", detail.to_string()))
    }
}

impl From<Violation> for Failure {
    fn from(violation: Violation) -> Self {
        Self::Broken(violation)
    }
}

impl From<TransactionError> for Failure {
    fn from(error: TransactionError) -> Self {
        match WriteOutcome::of_error(&error) {
            Ok(WriteOutcome::Unknown) => Self::Unknown,
            Ok(_) => Self::NotApplied,
            Err(violation) => Self::Broken(violation),
        }
    }
}

impl From<ReadError> for Failure {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Invalid(_) | ReadError::Bug(_) | ReadError::Denied(_) => {
                Self::unexpected(error)
            }
            _ => Self::NotApplied,
        }
    }
}

impl From<SqlError> for Failure {
    fn from(error: SqlError) -> Self {
        match error {
            SqlError::Read(error) => error.into(),
            SqlError::TimedOut { .. } => Self::NotApplied,
            // A query that a prepare overtakes runs again on a thread, which a simulation lacks.
            SqlError::Unsupported(_) if cfg!(madsim) => Self::NotApplied,
            other => Self::unexpected(other),
        }
    }
}

impl From<QueryError> for Failure {
    fn from(error: QueryError) -> Self {
        match error {
            QueryError::Index(IndexError::Transaction(error)) => error.into(),
            QueryError::Compacted { .. } => Self::NotApplied,
            other => Self::unexpected(other),
        }
    }
}

impl From<IndexError> for Failure {
    fn from(error: IndexError) -> Self {
        QueryError::from(error).into()
    }
}

#[cfg(madsim)]
impl From<aspen_backup::BackupError> for Failure {
    fn from(error: aspen_backup::BackupError) -> Self {
        use aspen_core::ErrorKind::{Conflict, Refresh, Retry, Unavailable};
        match error.kind() {
            Conflict | Refresh | Retry | Unavailable => Self::NotApplied,
            _ => Self::unexpected(error),
        }
    }
}
