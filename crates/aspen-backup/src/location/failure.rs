//! The classes of storage errors.

use std::io::{self, ErrorKind};

use crate::BackupError;

/// Why a file or object cannot be accessed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StorageFailure {
    /// An outage. A retry may succeed.
    Transient,
    /// The object or its bucket does not exist.
    Missing,
    /// The credentials are wrong or lack a permission.
    Denied,
    /// The object must be retrieved from archive storage before it can be read.
    Archived,
    /// A retention rule still protects the object from removal and replacement.
    Locked,
    /// Another writer has written the object.
    Conflict,
    /// Any other error that a retry cannot fix.
    Permanent,
}

/// Carries the classes for which there is no [`ErrorKind`].
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
struct Classified {
    failure: StorageFailure,
    message: String,
}

impl StorageFailure {
    /// Returns the class of an error.
    pub fn of(error: &io::Error) -> Self {
        if let Some(inner) = error.get_ref().and_then(|inner| inner.downcast_ref::<Classified>()) {
            return inner.failure;
        }
        match error.kind() {
            ErrorKind::NotFound => Self::Missing,
            ErrorKind::PermissionDenied => Self::Denied,
            ErrorKind::AlreadyExists => Self::Conflict,
            ErrorKind::InvalidInput
            | ErrorKind::IsADirectory
            | ErrorKind::NotADirectory
            | ErrorKind::ReadOnlyFilesystem => Self::Permanent,
            _ => Self::Transient,
        }
    }

    /// Creates an error of this class.
    pub fn error(self, message: impl Into<String>) -> io::Error {
        let kind = match self {
            Self::Transient => ErrorKind::Other,
            Self::Missing => ErrorKind::NotFound,
            Self::Denied => ErrorKind::PermissionDenied,
            Self::Conflict => ErrorKind::AlreadyExists,
            Self::Archived | Self::Locked | Self::Permanent => ErrorKind::InvalidInput,
        };
        io::Error::new(kind, Classified { failure: self, message: message.into() })
    }

    /// Returns whether starting over would fail in the same way.
    pub(crate) fn is_permanent(self) -> bool {
        !matches!(self, Self::Transient | Self::Conflict)
    }
}

impl BackupError {
    /// Returns the class of the error if it comes from a file or an object.
    pub fn storage_failure(&self) -> Option<StorageFailure> {
        let Self::Io { source, .. } = self else { return None };
        Some(StorageFailure::of(source))
    }
}
