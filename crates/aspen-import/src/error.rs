//! The errors of imports and exports.

use std::{fmt, io};

use aspen_core::{ClassifiedError, ErrorKind, InvalidRequest, ReadError, WriteError};
use aspen_layers::document::DocumentError;
use aspen_layers::time_series::TimeSeriesError;
use aspen_txn::TransactionError;

const LINE: &str = "line ";

/// The reason why an import stopped.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ImportError {
    /// The input or a setting is invalid.
    #[error("{0}")]
    Invalid(String),
    /// A file cannot be read or written.
    #[error("{0}: {1}")]
    Io(String, #[source] io::Error),
    /// An internal task failed.
    #[error("{0}")]
    Failed(String),
    /// A read failed.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A write failed.
    #[error(transparent)]
    Write(#[from] WriteError),
    /// A transaction failed.
    #[error(transparent)]
    Transaction(#[from] TransactionError),
    /// An operation on documents failed.
    #[error(transparent)]
    Document(#[from] DocumentError),
    /// An operation on time series failed.
    #[error(transparent)]
    TimeSeries(#[from] TimeSeriesError),
    /// An error with its context, such as a line number.
    #[error("{0}: {1}")]
    At(String, #[source] Box<ImportError>),
}

impl ImportError {
    /// Returns the category of the error.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Invalid(_) => ErrorKind::Invalid,
            Self::Io(..) => ErrorKind::Unavailable,
            Self::Failed(_) => ErrorKind::Bug,
            Self::Read(error) => error.kind(),
            Self::Write(error) => error.kind(),
            Self::Transaction(error) => error.kind(),
            Self::Document(error) => error.kind(),
            Self::TimeSeries(error) => error.kind(),
            Self::At(_, error) => error.kind(),
        }
    }

    /// Returns whether the failed write may have happened. Earlier writes remain in any case.
    pub fn is_outcome_unknown(&self) -> bool {
        match self {
            Self::Write(error) => error.may_have_applied(),
            Self::Transaction(error) => error.may_have_applied(),
            Self::Document(error) => error.may_have_applied(),
            Self::TimeSeries(error) => error.may_have_applied(),
            Self::At(_, error) => error.is_outcome_unknown(),
            _ => false,
        }
    }

    /// Returns whether the reader of the output has closed it.
    pub fn is_broken_pipe(&self) -> bool {
        match self {
            Self::Io(_, error) => error.kind() == io::ErrorKind::BrokenPipe,
            Self::At(_, error) => error.is_broken_pipe(),
            _ => false,
        }
    }

    pub(crate) fn io(context: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        move |error| Self::Io(context.into(), error)
    }

    pub(crate) fn at(self, context: impl Into<String>) -> Self {
        Self::At(context.into(), Box::new(self))
    }

    pub(crate) fn at_line(self, line: u64) -> Self {
        self.at(format!("{LINE}{line}"))
    }

    pub(crate) fn invalid_line(line: u64, problem: impl fmt::Display) -> Self {
        Self::Invalid(format!("{LINE}{line}: {problem}"))
    }

    /// Recognizes [`Self::at_line`] and [`Self::invalid_line`].
    pub(crate) fn names_line(&self) -> bool {
        match self {
            Self::Invalid(message) => message.starts_with(LINE),
            Self::At(context, error) => context.starts_with(LINE) || error.names_line(),
            _ => false,
        }
    }
}

aspen_core::classify_error!(ImportError, ImportError::is_outcome_unknown);

impl From<InvalidRequest> for ImportError {
    fn from(error: InvalidRequest) -> Self {
        Self::Invalid(error.to_string())
    }
}

pub(crate) fn check_count(name: &str, count: u32, limit: u32) -> Result<(), ImportError> {
    if (1..=limit).contains(&count) {
        return Ok(());
    }
    Err(ImportError::Invalid(format!("{name} must be between 1 and {limit}")))
}

pub(crate) fn check_decimal_mark(mark: Option<char>) -> Result<(), ImportError> {
    match mark {
        None | Some('.' | ',') => Ok(()),
        Some(_) => Err(ImportError::Invalid("decimal_mark must be '.' or ','".to_owned())),
    }
}
