//! Errors of time series operations.

use aspen_core::{ErrorKind, InvalidRequest};
use aspen_txn::TransactionError;

use crate::tuple::PackError;

/// Why an operation on time series failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TimeSeriesError {
    /// There is no such collection; it may have been removed while it was open.
    #[error("time series collection {name:?} does not exist")]
    Missing {
        /// The name asked for.
        name: String,
    },
    /// There is such a collection already.
    #[error("the collection of time series {name:?} already exists")]
    Exists {
        /// The name asked for.
        name: String,
    },
    /// The request is wrong.
    #[error("invalid request: {0}")]
    Invalid(#[from] InvalidRequest),
    /// Stored data is damaged.
    #[error("the time series are damaged: {detail}")]
    Corrupt {
        /// What is wrong.
        detail: String,
    },
    /// A key cannot be made.
    #[error(transparent)]
    Pack(#[from] PackError),
    /// A transaction failed. Of a batch of points, others may have committed before.
    #[error(transparent)]
    Transaction(#[from] TransactionError),
}

impl TimeSeriesError {
    /// What the caller should do.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Missing { .. } | Self::Exists { .. } => ErrorKind::Conflict,
            Self::Invalid(_) => ErrorKind::Invalid,
            Self::Corrupt { .. } => ErrorKind::Corrupt,
            Self::Pack(error) => error.kind(),
            Self::Transaction(error) => error.kind(),
        }
    }

    /// Whether the transaction that failed may have happened, or may still happen. Points
    /// can be written again in any case.
    pub fn may_have_committed(&self) -> bool {
        matches!(self, Self::Transaction(error) if error.may_have_committed())
    }
}

crate::error_conversions::from_invalid_key_and_value!(TimeSeriesError);
