//! Errors of time series operations.

use aspen_core::{ErrorKind, InvalidRequest};
use aspen_txn::TransactionError;

use crate::tuple::PackError;

/// Why an operation on time series failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TimeSeriesError {
    /// There is no such collection; it may have been removed while it was open.
    #[error("time series collection {name:?} does not exist, or is not the one that was opened")]
    Missing {
        /// The name asked for.
        name: String,
    },
    /// The collection already exists.
    #[error("time series collection {name:?} already exists")]
    Exists {
        /// The name asked for.
        name: String,
    },
    /// The request is invalid.
    #[error("invalid request: {0}")]
    Invalid(#[from] InvalidRequest),
    /// Stored data is damaged.
    #[error("the time series are damaged: {detail}")]
    Corrupt {
        /// What is wrong.
        detail: String,
    },
    /// A key cannot be encoded.
    #[error(transparent)]
    Pack(#[from] PackError),
    /// A transaction failed. Earlier transactions for the same batch of points may have committed.
    #[error(transparent)]
    Transaction(#[from] TransactionError),
}

impl TimeSeriesError {
    /// Returns the error's kind, which tells the caller how to handle it.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Missing { .. } | Self::Exists { .. } => ErrorKind::Conflict,
            Self::Invalid(_) => ErrorKind::Invalid,
            Self::Corrupt { .. } => ErrorKind::Corrupt,
            Self::Pack(error) => error.kind(),
            Self::Transaction(error) => error.kind(),
        }
    }

    /// Returns whether the failed transaction may have committed, or may still commit. It is safe
    /// to write the points again either way, unless they were appended.
    pub fn may_have_committed(&self) -> bool {
        matches!(self, Self::Transaction(error) if error.may_have_committed())
    }
}

aspen_core::classify_error!(TimeSeriesError, TimeSeriesError::may_have_committed);

crate::error_conversions::from_invalid_key_and_value!(TimeSeriesError);
