//! Errors of queries.

use aspen_core::{ErrorKind, Revision};
use aspen_txn::TransactionError;

use super::SORT_BYTES_MAX;
use crate::index::{IndexError, NoSuchField};

/// Errors of queries.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QueryError {
    /// No index provides the order, and the matching records are too large to be sorted in memory.
    /// Set a limit, read in pages, or add an index for the order.
    #[error(
        "the matching records exceed the in-memory sort limit of {SORT_BYTES_MAX} bytes \
         (SORT_BYTES_MAX), and no index provides the order"
    )]
    SortTooLarge,
    /// The cursor belongs to another query, or is damaged.
    #[error("the cursor does not belong to this query: {detail}")]
    Cursor {
        /// What is wrong.
        detail: String,
    },
    /// The revision that the query reads is compacted: start again, or read from a pinned snapshot.
    #[error(
        "revision {read_revision}, at which the query reads, is compacted; \
         the oldest readable revision is {horizon}"
    )]
    Compacted {
        /// The revision at which the query reads.
        read_revision: Revision,
        /// The oldest readable revision.
        horizon: Revision,
    },
    /// A record has several values in a field that the query is ordered by.
    #[error("cannot order by `{path}`: record {key} has {count} values for it")]
    OrderOfSeveral {
        /// The record.
        key: String,
        /// The field.
        path: String,
        /// The number of values.
        count: usize,
    },
    /// The query breaks a limit or a rule; the message names it.
    #[error(transparent)]
    Invalid(#[from] aspen_core::InvalidRequest),
    /// The collection could not be read.
    #[error(transparent)]
    Index(IndexError),
}

impl QueryError {
    /// Returns the error's kind, which tells the caller how to handle it.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Compacted { .. } => ErrorKind::Conflict,
            Self::SortTooLarge
            | Self::Cursor { .. }
            | Self::OrderOfSeveral { .. }
            | Self::Invalid(_) => ErrorKind::Invalid,
            Self::Index(error) => error.kind(),
        }
    }
}

aspen_core::classify_error!(QueryError, |error| {
    matches!(error, QueryError::Index(error) if error.may_have_committed())
});

impl From<TransactionError> for QueryError {
    fn from(error: TransactionError) -> Self {
        match error {
            TransactionError::Compacted { read_revision, horizon } => {
                Self::Compacted { read_revision, horizon }
            }
            error => Self::Index(error.into()),
        }
    }
}

impl From<IndexError> for QueryError {
    fn from(error: IndexError) -> Self {
        match error {
            IndexError::Transaction(error) => error.into(),
            error => Self::Index(error),
        }
    }
}

impl From<NoSuchField> for QueryError {
    fn from(error: NoSuchField) -> Self {
        Self::Index(error.into())
    }
}
