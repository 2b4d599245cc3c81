//! The errors of backups.

use std::io;

use aspen_core::{
    ErrorKind, InvalidRequest, ReadError, WatchError, WriteError, WriteFailure, wording,
};
use aspen_txn::TransactionError;

use crate::Location;

/// Why a backup or a restore has failed.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// A file cannot be written or read.
    #[error("{what}: {source}")]
    Io {
        /// What was to be done.
        what: String,
        /// Why it failed.
        source: io::Error,
    },
    /// What is read is no backup, or a damaged one.
    #[error("the backup is damaged: {0}")]
    Damaged(String),
    /// The request is wrong.
    #[error(transparent)]
    Invalid(#[from] InvalidRequest),
    /// The store could not be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The store could not be written to.
    #[error(transparent)]
    Write(#[from] WriteError),
    /// The changes of the store could not be read.
    #[error(transparent)]
    Watch(#[from] WatchError),
    /// There is no state of the store to back up.
    #[error(transparent)]
    Snapshot(#[from] TransactionError),
    /// A broken invariant.
    #[error("bug: {0}")]
    Bug(String),
}

impl BackupError {
    /// An error of a file, with what was to be done.
    pub(crate) fn io(what: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        let mut what = what.into();
        move |source| {
            if source.kind() == io::ErrorKind::ReadOnlyFilesystem {
                what.push_str(" (under systemd, add the directory to ReadWritePaths)");
            }
            Self::Io { what, source }
        }
    }

    /// Adds the name of the file to an error that reports damage.
    pub(crate) fn in_file(self, path: &Location) -> Self {
        match self {
            Self::Damaged(what) => Self::Damaged(format!("{}: {what}", path.display())),
            Self::Io { source, .. } => {
                Self::Io { what: format!("cannot read {}", path.display()), source }
            }
            other => other,
        }
    }

    /// Returns the message without the words "the backup is damaged".
    pub(crate) fn detail(&self) -> String {
        match self {
            Self::Damaged(what) => what.clone(),
            other => other.to_string(),
        }
    }

    /// Whether history was needed that is compacted: begin from the newest state.
    pub fn is_compacted(&self) -> bool {
        matches!(
            self,
            Self::Read(ReadError::Compacted { .. }) | Self::Watch(WatchError::Compacted { .. })
        )
    }

    /// Returns whether a restore was refused because its target already holds keys.
    pub fn is_target_not_empty(&self) -> bool {
        let Self::Write(error) = self else { return false };
        matches!(&error.failure, WriteFailure::Rejected(reason) if wording::is_not_empty(reason))
    }

    /// What the caller should do.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Io { .. } => ErrorKind::Unavailable,
            Self::Damaged(_) => ErrorKind::Corrupt,
            Self::Invalid(_) => ErrorKind::Invalid,
            Self::Read(error) => error.kind(),
            Self::Write(error) => error.kind(),
            Self::Watch(error) => error.kind(),
            Self::Snapshot(error) => error.kind(),
            Self::Bug(_) => ErrorKind::Bug,
        }
    }
}

aspen_core::classify_error!(BackupError, |error| match error {
    BackupError::Write(error) => error.may_have_applied(),
    BackupError::Snapshot(error) => error.may_have_applied(),
    _ => false,
});

#[cfg(test)]
mod tests {
    use aspen_core::Key;

    use super::*;

    #[test]
    fn only_a_shard_reports_that_the_target_is_not_empty() {
        let rejection = wording::not_empty(&Key::try_from("k").unwrap());
        assert!(!BackupError::Damaged(rejection.to_string()).is_target_not_empty());
        assert!(BackupError::from(WriteError::not_applied(rejection)).is_target_not_empty());
    }
}
