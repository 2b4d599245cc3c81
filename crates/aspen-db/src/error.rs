//! The error type of this crate.

use std::error::Error as StdError;
use std::fmt;

use aspen_backup::BackupError;
use aspen_client::{ConnectError, has_closed_reason};
use aspen_core::request::RequestError;
use aspen_core::{
    ClassifiedError, ControlError, ErrorKind, InvalidKey, InvalidRequest, ReadError, SqlError,
    ValueTooLarge, WatchError, WriteError,
};
use aspen_layers::coordination::CoordinationError;
use aspen_layers::directory::DirectoryError;
use aspen_layers::feed::FeedError;
use aspen_layers::tuple::{PackError, UnpackError};
use aspen_txn::TransactionError;

type Cause = Box<dyn StdError + Send + Sync>;

/// A result with this crate's [`Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// An error from any operation.
///
/// [`Error::kind`] says what to do about it, and [`Error::may_have_applied`] whether a write may
/// have happened.
pub struct Error {
    kind: ErrorKind,
    may_have_applied: bool,
    cause: Cause,
    /// Where a long operation has stopped.
    place: Option<Box<str>>,
}

impl Error {
    /// Wraps an error of your own, to abort a transaction with it. Its kind is
    /// [`ErrorKind::Invalid`]; [`Error::downcast_ref`] returns it.
    pub fn custom(error: impl Into<Box<dyn StdError + Send + Sync>>) -> Self {
        Self::new(ErrorKind::Invalid, error)
    }

    /// Returns the category of the error.
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Returns whether a write may have been applied, or may still be, despite the error. If so,
    /// read the current state before repeating a write that is not idempotent.
    pub fn may_have_applied(&self) -> bool {
        self.may_have_applied
    }

    /// Returns whether the error is temporary and nothing was written, so that the same call can
    /// safely be repeated later.
    pub fn is_retryable(&self) -> bool {
        let is_temporary = matches!(self.kind, ErrorKind::Retry | ErrorKind::Unavailable);
        is_temporary && !self.may_have_applied
    }

    /// Returns the underlying error if it has type `E`.
    pub fn downcast_ref<E: StdError + 'static>(&self) -> Option<&E> {
        self.cause.downcast_ref()
    }

    pub(crate) fn new(kind: ErrorKind, cause: impl Into<Cause>) -> Self {
        let cause = cause.into();
        let kind = match kind {
            // A closed client fails as if it had timed out, but no retry can succeed.
            ErrorKind::Retry | ErrorKind::Unavailable if has_closed_reason(&*cause) => {
                ErrorKind::Invalid
            }
            // The client follows redirects itself, so one that gets here means that it gave up.
            ErrorKind::Refresh => ErrorKind::Unavailable,
            kind => kind,
        };
        Self { kind, may_have_applied: false, cause, place: None }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Invalid, message.into())
    }

    /// Returns whether the database's own files are damaged, rather than a backup or one value.
    fn is_damaged_store(&self) -> bool {
        #[cfg(feature = "node")]
        if self.cause.is::<aspen_node::StartError>() {
            return self.kind == ErrorKind::Corrupt;
        }
        self.kind == ErrorKind::Corrupt && self.cause.is::<ReadError>()
    }

    /// Returns whether a read needed history that is gone. Transactions retry instead.
    fn is_expired_snapshot(&self) -> bool {
        #[cfg(feature = "documents")]
        if let Some(error) = self.downcast_ref() {
            use aspen_layers::{document::DocumentError, query::QueryError};
            return matches!(
                error,
                DocumentError::Query(QueryError::Compacted { .. })
                    | DocumentError::Transaction(TransactionError::Compacted { .. })
            );
        }
        matches!(self.downcast_ref(), Some(TransactionError::Compacted { .. }))
    }

    #[cfg(feature = "documents")]
    pub(crate) fn at(self, place: String) -> Self {
        Self { place: Some(place.into()), ..self }
    }

    pub(crate) fn applied_if(self, may_have_applied: bool) -> Self {
        Self { may_have_applied, ..self }
    }
}

aspen_core::classify_error!(Error, Error::may_have_applied);

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.cause.fmt(f)?;
        if self.is_damaged_store() {
            f.write_str(" (if no other node has the data, restore a backup into a new directory)")?;
        }
        if matches!(self.conflict(), Some(crate::Conflict::TransactionExpired { .. })) {
            f.write_str(" (`with_timeouts` allows longer attempts)")?;
        }
        if let Some(aspen_core::SqlError::TimedOut { limit_ms }) = self.downcast_ref()
            && *limit_ms < aspen_core::SQL_TIMEOUT_MS_MAX
        {
            f.write_str(" (a longer `attempt` in `with_timeouts` allows up to 30 seconds)")?;
        }
        if self.is_expired_snapshot() {
            f.write_str(" (the snapshot has expired; start again with a new one)")?;
        }
        self.place.iter().try_for_each(|place| write!(f, " ({place})"))
    }
}

/// Includes the message, because `main` and `unwrap` print this form.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let applied = if self.may_have_applied { ", may have been applied" } else { "" };
        write!(f, "{self} ({:?}{applied})", self.kind)
    }
}

impl StdError for Error {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        self.cause.source()
    }
}

/// Converts errors that implement [`ClassifiedError`].
macro_rules! from_errors {
    ($($type:ty),*) => {
        $(impl From<$type> for Error {
            fn from(error: $type) -> Self {
                let may_have_applied = ClassifiedError::may_have_applied(&error);
                Self::new(error.kind(), error).applied_if(may_have_applied)
            }
        })*
    };
}

from_errors!(ReadError, WriteError, WatchError, SqlError, ControlError);
from_errors!(ConnectError, TransactionError, CoordinationError, BackupError);
from_errors!(RequestError, DirectoryError);
#[cfg(feature = "documents")]
from_errors!(aspen_layers::index::IndexError);
#[cfg(feature = "documents")]
from_errors!(aspen_layers::query::QueryError, aspen_layers::document::DocumentError);
#[cfg(feature = "time-series")]
from_errors!(aspen_layers::time_series::TimeSeriesError);

impl From<FeedError> for Error {
    fn from(error: FeedError) -> Self {
        match error {
            FeedError::Watch(cause) => cause.into(),
            FeedError::Read(cause) => cause.into(),
            #[cfg(feature = "documents")]
            FeedError::Document(cause) => cause.into(),
            other => Self::new(other.kind(), other),
        }
    }
}

impl From<PackError> for Error {
    fn from(error: PackError) -> Self {
        Self::new(error.kind(), error)
    }
}

/// Converts errors that all come from the caller's input.
macro_rules! from_invalid_input {
    ($($type:ty),*) => {
        $(impl From<$type> for Error {
            fn from(error: $type) -> Self {
                Self::new(ErrorKind::Invalid, error)
            }
        })*
    };
}

from_invalid_input!(InvalidRequest, InvalidKey, ValueTooLarge, UnpackError);
#[cfg(feature = "documents")]
from_invalid_input!(aspen_layers::document::PatchError);

#[cfg(feature = "node")]
impl From<aspen_node::StartError> for Error {
    fn from(error: aspen_node::StartError) -> Self {
        use aspen_node::{DataDirError, StartError};
        use aspen_storage::LogError;
        let kind = match &error {
            _ if error.may_pass() => ErrorKind::Unavailable,
            StartError::DataDir(DataDirError::InUse { .. }) => ErrorKind::Unavailable,
            StartError::Log(LogError::InUse(_) | LogError::Incompatible(_)) => ErrorKind::Invalid,
            StartError::DataDir(DataDirError::Damaged { .. })
            | StartError::Log(_)
            | StartError::Open(_)
            | StartError::State { .. } => ErrorKind::Corrupt,
            _ => ErrorKind::Invalid,
        };
        Self::new(kind, error)
    }
}

#[cfg(test)]
mod tests {
    use aspen_core::WriteFailure;

    use super::*;

    #[test]
    fn a_backup_error_keeps_the_outcome_of_its_write() {
        let timeout = || WriteFailure::Timeout(String::new());
        let unknown = Error::from(BackupError::from(WriteError::maybe_applied(timeout())));
        assert!(unknown.may_have_applied() && !unknown.is_retryable());
        assert!(Error::from(BackupError::from(WriteError::not_applied(timeout()))).is_retryable());
    }
}
