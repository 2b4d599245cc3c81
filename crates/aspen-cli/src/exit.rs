//! The errors of commands, and their exit codes.

use std::io;

use aspen_client::txn::TransactionError;
use aspen_client::{ConnectError, DiscoveryError};
use aspen_core::request::RequestError;
use aspen_core::{
    ClassifiedError, ControlError, ErrorKind, InvalidRequest, ReadError, SqlError, WatchError,
    WriteError,
};
use aspen_import::ImportError;
use aspen_layers::coordination::CoordinationError;
use aspen_layers::document::DocumentError;
use aspen_layers::time_series::TimeSeriesError;
use aspen_text::txn::RunError;

/// The exit codes, as `--help` documents them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExitStatus {
    /// The cluster, the network or a file failed.
    Failed,
    /// The command line or a file is malformed, or a limit is exceeded.
    Invalid,
    /// A key is absent, a compare failed, or what was read has changed.
    Negative,
    /// The ticket's rights do not allow it.
    Denied,
    /// The write may have happened.
    Unknown,
    /// `aspen doctor` has found warnings, and nothing worse.
    Warnings,
    /// The exit code of a command that ran under a lock.
    Command(u8),
}

impl ExitStatus {
    pub(crate) const fn code(self) -> u8 {
        match self {
            Self::Failed => 1,
            Self::Invalid => 2,
            Self::Negative => 3,
            Self::Denied => 4,
            Self::Unknown => 5,
            Self::Warnings => 6,
            Self::Command(code) => code,
        }
    }

    fn of(error: &dyn ClassifiedError) -> Self {
        if error.may_have_applied() { Self::Unknown } else { Self::of_kind(error.kind()) }
    }

    fn of_kind(kind: ErrorKind) -> Self {
        match kind {
            ErrorKind::Invalid => Self::Invalid,
            ErrorKind::Conflict => Self::Negative,
            ErrorKind::Denied => Self::Denied,
            ErrorKind::Retry
            | ErrorKind::Refresh
            | ErrorKind::Unavailable
            | ErrorKind::Corrupt
            | ErrorKind::Bug => Self::Failed,
        }
    }
}

/// The reason why a command did not succeed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CliError {
    #[error("{0}")]
    Invalid(String),
    /// The answer is no; it was printed already.
    #[error("the answer is no")]
    Negative,
    /// There are warnings; they were printed already.
    #[error("there are warnings")]
    Warnings,
    /// The reader of standard output has closed the pipe.
    #[error("the pipe is closed")]
    PipeClosed,
    #[error("{context}: {source}")]
    Io { context: String, source: io::Error },
    #[error("{0}")]
    Failed(String),
    #[error(transparent)]
    Connect(#[from] ConnectError),
    #[error(transparent)]
    Discovery(#[from] DiscoveryError),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Write(#[from] WriteError),
    #[error(transparent)]
    Control(#[from] ControlError),
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error(transparent)]
    Watch(#[from] WatchError),
    #[error(transparent)]
    Coordination(#[from] CoordinationError),
    #[error(transparent)]
    Transaction(#[from] TransactionError),
    #[error(transparent)]
    Document(#[from] DocumentError),
    #[error(transparent)]
    TimeSeries(#[from] TimeSeriesError),
    #[error(transparent)]
    Import(#[from] ImportError),
    /// A command that ran under a lock has failed, and has printed why.
    #[error("the command exited with code {0}")]
    Command(u8),
    #[error(transparent)]
    Sql(#[from] SqlError),
    /// An error with its place, for instance a line of a file.
    #[error("{context}: {source}")]
    At { context: String, source: Box<CliError> },
}

impl CliError {
    /// Wraps an I/O error with what was being done.
    pub(crate) fn io(context: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        let context = context.into();
        move |source| match source.kind() {
            io::ErrorKind::BrokenPipe => Self::PipeClosed,
            _ => Self::Io { context, source },
        }
    }

    /// Adds the place of the error.
    pub(crate) fn at(self, context: impl Into<String>) -> Self {
        Self::At { context: context.into(), source: Box::new(self) }
    }

    pub(crate) fn status(&self) -> ExitStatus {
        match self {
            Self::Invalid(_) => ExitStatus::Invalid,
            Self::Negative => ExitStatus::Negative,
            Self::Warnings => ExitStatus::Warnings,
            Self::Discovery(error) => ExitStatus::of_kind(error.kind()),
            Self::PipeClosed | Self::Io { .. } | Self::Failed(_) => ExitStatus::Failed,
            Self::Connect(error) => ExitStatus::of(error),
            Self::Read(error) => ExitStatus::of(error),
            Self::Write(error) => ExitStatus::of(error),
            Self::Control(error) => ExitStatus::of(error),
            Self::Request(error) => ExitStatus::of(error),
            Self::Watch(error) => ExitStatus::of(error),
            Self::Coordination(error) => ExitStatus::of(error),
            Self::Transaction(error) => ExitStatus::of(error),
            Self::Document(error) => ExitStatus::of(error),
            Self::TimeSeries(error) => ExitStatus::of(error),
            Self::Import(error) => ExitStatus::of(error),
            Self::Command(code) => ExitStatus::Command(*code),
            Self::Sql(error) => ExitStatus::of(error),
            Self::At { source, .. } => source.status(),
        }
    }

    /// The message to print; `None` when it was printed already or nobody reads it.
    pub(crate) fn message(&self) -> Option<String> {
        match self {
            Self::Warnings | Self::Negative | Self::PipeClosed | Self::Command(_) => None,
            Self::Import(error) if error.is_broken_pipe() => None,
            Self::At { source, .. } => source.message().map(|_| self.to_string()),
            other => Some(other.to_string()),
        }
    }
}

impl From<RunError> for CliError {
    fn from(error: RunError) -> Self {
        match error {
            RunError::NotANumber(problem) => Self::Invalid(problem),
            RunError::Read(error) => error.into(),
            RunError::Write(error) => error.into(),
        }
    }
}

impl From<InvalidRequest> for CliError {
    fn from(error: InvalidRequest) -> Self {
        Self::Invalid(error.to_string())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use aspen_core::{Rejection, Revision, WriteFailure};

    use super::*;

    fn code(error: impl Into<CliError>) -> u8 {
        error.into().status().code()
    }

    #[test]
    fn failures_map_to_the_documented_codes() {
        let horizon = Revision::new(5);
        assert_eq!(code(ReadError::Timeout(String::new())), 1);
        assert_eq!(code(ReadError::Invalid(InvalidRequest::new("x"))), 2);
        assert_eq!(code(ReadError::Compacted { requested: Revision::new(1), horizon }), 3);
        assert_eq!(code(ReadError::Denied(String::new())), 4);
        assert_eq!(code(ControlError::Timeout(String::new())), 5);
        assert_eq!(code(ControlError::Denied(String::new())), 4);
        assert_eq!(code(ConnectError::NoPeers), 2);
        assert_eq!(code(SqlError::InvalidSql(String::new())), 2);
        assert_eq!(code(SqlError::TimedOut { limit_ms: 1 }), 1);
        assert_eq!(code(SqlError::Read(ReadError::Denied(String::new()))), 4);
        assert_eq!(code(CliError::Negative), 3);
    }

    #[test]
    fn an_unknown_outcome_outranks_the_reason() {
        let timeout = || WriteFailure::Timeout(String::new());
        assert_eq!(code(WriteError::maybe_applied(timeout())), 5);
        assert_eq!(code(WriteError::not_applied(timeout())), 1);
        assert_eq!(code(WriteError::maybe_applied(WriteFailure::Denied(String::new()))), 5);
        assert_eq!(code(WriteError::not_applied(Rejection::SessionExpired)), 2);
        let located = CliError::from(WriteError::maybe_applied(timeout())).at("lines 1 to 5");
        assert_eq!(located.status().code(), 5);
        assert!(located.message().unwrap().starts_with("lines 1 to 5: "));
    }

    #[test]
    fn a_closed_pipe_is_quiet() {
        let error = CliError::io("writing")(io::ErrorKind::BrokenPipe.into());
        assert_eq!((error.message(), error.status().code()), (None, 1));
    }
}
