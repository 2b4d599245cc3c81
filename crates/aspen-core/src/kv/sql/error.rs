//! The errors of SQL queries.

use serde::{Deserialize, Serialize};

use crate::{ErrorKind, InvalidRequest, ReadError};

/// A query that failed. It had no effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum SqlError {
    /// SQLite cannot parse or evaluate the query. Contains SQLite's message.
    #[error("invalid SQL: {0}")]
    InvalidSql(String),
    /// The query does more than read the views. The message says what was not allowed.
    #[error("not allowed: {0}")]
    NotAllowed(String),
    /// The answer is too large.
    #[error(
        "the result exceeds the limit of {limit} bytes (SQL_REPLY_BYTES_MAX); select fewer columns \
         or rows, or shorten values with substr()"
    )]
    TooManyBytes {
        /// The limit.
        limit: u64,
    },
    /// The query timed out.
    #[error("the query timed out after {limit_ms} ms; narrow it or increase the timeout")]
    TimedOut {
        /// The timeout, in milliseconds.
        limit_ms: u64,
    },
    /// This store does not support SQL.
    #[error("not supported: {0}")]
    Unsupported(String),
    /// An error that any read can have.
    #[error(transparent)]
    Read(#[from] ReadError),
}

impl SqlError {
    /// Returns the error's kind, which tells the caller how to react.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::InvalidSql(_)
            | Self::NotAllowed(_)
            | Self::TooManyBytes { .. }
            | Self::Unsupported(_) => ErrorKind::Invalid,
            Self::TimedOut { .. } => ErrorKind::Retry,
            Self::Read(error) => error.kind(),
        }
    }
}

impl From<InvalidRequest> for SqlError {
    fn from(error: InvalidRequest) -> Self {
        Self::Read(error.into())
    }
}
