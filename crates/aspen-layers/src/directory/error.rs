//! Errors of directory operations.

use aspen_core::ErrorKind;
use aspen_txn::TransactionError;

use crate::tuple::PackError;

/// Why an operation on directories failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DirectoryError {
    /// There is no such directory.
    #[error("no directory {}", name_of(.path))]
    Missing {
        /// The path asked for.
        path: Vec<String>,
    },
    /// The directory already exists.
    #[error("directory {} already exists", name_of(.path))]
    Exists {
        /// The path asked for.
        path: Vec<String>,
    },
    /// The directory's layer is not the expected one.
    #[error(
        "directory {} has the layer \"{}\", not \"{}\"",
        name_of(.path), .found.escape_ascii(), .expected.escape_ascii()
    )]
    OtherLayer {
        /// The path asked for.
        path: Vec<String>,
        /// The layer asked for.
        expected: Vec<u8>,
        /// The layer of the directory.
        found: Vec<u8>,
    },
    /// The root cannot be opened, created, moved or removed: it holds the directories themselves.
    #[error("the path is empty: the root cannot be opened, created, moved or removed")]
    Root,
    /// A directory cannot move into itself.
    #[error("directory {} cannot move to {}, which is inside it", name_of(.from), name_of(.to))]
    IntoItself {
        /// The source path.
        from: Vec<String>,
        /// The destination path.
        to: Vec<String>,
    },
    /// The prefix is empty, or overlaps the prefix of another directory.
    #[error("the prefix \"{}\" is empty or already in use", .prefix.escape_ascii())]
    PrefixInUse {
        /// The prefix.
        prefix: Vec<u8>,
    },
    /// The newly allocated prefix already contains keys that belong to no directory.
    #[error("there are keys that belong to no directory under the new prefix \"{}\"",
        .prefix.escape_ascii())]
    KeysInTheWay {
        /// The prefix.
        prefix: Vec<u8>,
    },
    /// This layer does not allow manually chosen prefixes.
    #[error("the directory layer does not allow manually chosen prefixes")]
    PrefixByHand,
    /// FoundationDB's directory partitions are not supported.
    #[error("directory {} is a partition, which is not supported", name_of(.path))]
    Partition {
        /// The path of the partition.
        path: Vec<String>,
    },
    /// The stored directories have a version that this build must not access, or must not write to.
    #[error("unsupported directory layer version {found}; this build supports 1.0.0")]
    Version {
        /// The version found.
        found: String,
    },
    /// The stored directory metadata is corrupt.
    #[error("the directories are damaged: {detail}")]
    Corrupt {
        /// What is wrong.
        detail: String,
    },
    /// A key cannot be encoded, usually because a path or prefix is too long.
    #[error(transparent)]
    Pack(#[from] PackError),
    /// The transaction failed.
    #[error(transparent)]
    Transaction(#[from] TransactionError),
}

fn name_of(path: &[String]) -> String {
    match path {
        [] => "/".to_owned(),
        path => path.iter().map(|name| format!("/{name}")).collect(),
    }
}

impl DirectoryError {
    /// Returns the error's kind, which tells the caller how to handle it.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Missing { .. }
            | Self::Exists { .. }
            | Self::OtherLayer { .. }
            | Self::PrefixInUse { .. } => ErrorKind::Conflict,
            Self::Root
            | Self::IntoItself { .. }
            | Self::KeysInTheWay { .. }
            | Self::PrefixByHand
            | Self::Partition { .. }
            | Self::Version { .. } => ErrorKind::Invalid,
            Self::Corrupt { .. } => ErrorKind::Corrupt,
            Self::Pack(error) => error.kind(),
            Self::Transaction(error) => error.kind(),
        }
    }

    /// Returns whether the transaction may have committed, or may still commit.
    pub fn may_have_committed(&self) -> bool {
        matches!(self, Self::Transaction(error) if error.may_have_committed())
    }

    pub(super) fn corrupt(what: impl std::fmt::Display, why: impl std::fmt::Display) -> Self {
        Self::Corrupt { detail: format!("{what}: {why}") }
    }
}

aspen_core::classify_error!(DirectoryError, DirectoryError::may_have_committed);

crate::error_conversions::from_invalid_key_and_value!(DirectoryError);
