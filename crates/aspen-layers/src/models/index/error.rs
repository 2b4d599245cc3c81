//! Errors of indexed collections.

use aspen_core::{ErrorKind, InvalidRequest};
use aspen_txn::TransactionError;

use super::{CodecError, NoSuchField};
use crate::tuple::{PackError, UnpackError};

/// Why an operation on a collection or its indexes failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IndexError {
    /// Another record has the same tuple in a unique index.
    #[error("record {key}: duplicate value {values} in unique index `{index}` (used by {other})")]
    NotUnique {
        /// The index.
        index: String,
        /// The tuple.
        values: String,
        /// The key of the record that was to be written, or indexed.
        key: String,
        /// The key of the record that has the tuple.
        other: String,
    },
    /// The record to be inserted already exists.
    #[error("record {key} already exists")]
    Exists {
        /// The key.
        key: String,
    },
    /// The collection has an index that this program does not define, or defines differently. Its
    /// writes would leave the index out of date: define the index, or drop it.
    #[error("the collection has an index `{name}` that is not defined here: {stored}")]
    UnknownIndex {
        /// Its name.
        name: String,
        /// Its stored definition.
        stored: String,
    },
    /// The collection's definition has changed, or is being changed, and its generation is no
    /// longer the one that this handle opened. Reopen the collection.
    #[error("the collection's definition is at generation {stored}, but it was opened at {known}")]
    OtherGeneration {
        /// The generation stored.
        stored: u64,
        /// The generation that the handle opened.
        known: u64,
    },
    /// The collection does not exist, since it was dropped.
    #[error("no collection {name}")]
    NoCollection {
        /// The prefix of its keys, as text.
        name: String,
    },
    /// The index does not exist.
    #[error("the collection has no index `{name}`")]
    NoSuchIndex {
        /// The name asked for.
        name: String,
    },
    /// The operation is not possible in the index's state.
    #[error("index `{name}` is {state}")]
    State {
        /// The index.
        name: String,
        /// Its state.
        state: String,
    },
    /// The collection was created with another placement.
    #[error("the collection's placement is {stored}, not {asked}")]
    OtherPlacement {
        /// The placement stored.
        stored: String,
        /// The placement asked for.
        asked: String,
    },
    /// An index or a predicate names a field that records do not have.
    #[error(transparent)]
    NoSuchField(#[from] NoSuchField),
    /// A record has several values for a column that takes one.
    #[error("index `{index}` expects one value at `{path}`, but record {key} has {count}")]
    SeveralValues {
        /// The index.
        index: String,
        /// The column.
        path: String,
        /// The record.
        key: String,
        /// The number of values.
        count: usize,
    },
    /// The length of an extractor's tuple differs from the number of index columns.
    #[error("index `{index}` has {columns} columns, but its extractor returned {found}")]
    Columns {
        /// The index.
        index: String,
        /// The number of columns.
        columns: usize,
        /// The length of the tuple.
        found: usize,
    },
    /// An entry's key or value is too large.
    #[error("record {key} does not fit index `{index}`: {detail}")]
    EntryTooLarge {
        /// The index.
        index: String,
        /// The record.
        key: String,
        /// The limit that was exceeded.
        detail: String,
    },
    /// The codec failed.
    #[error("record {key}: {error}")]
    Codec {
        /// The record.
        key: String,
        /// The codec's error.
        error: CodecError,
    },
    /// The definition or the request breaks a limit or a rule; the message names it.
    #[error(transparent)]
    Invalid(#[from] InvalidRequest),
    /// The stored data is damaged.
    #[error("the collection is damaged: {detail}")]
    Corrupt {
        /// What is wrong.
        detail: String,
    },
    /// A key cannot be encoded.
    #[error(transparent)]
    Pack(#[from] PackError),
    /// The transaction failed.
    #[error(transparent)]
    Transaction(#[from] TransactionError),
}

impl IndexError {
    /// Returns the error's kind, which tells the caller how to handle it.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::NotUnique { .. }
            | Self::Exists { .. }
            | Self::NoCollection { .. }
            | Self::State { .. } => ErrorKind::Conflict,
            Self::UnknownIndex { .. } | Self::OtherGeneration { .. } => ErrorKind::Refresh,
            Self::NoSuchIndex { .. }
            | Self::OtherPlacement { .. }
            | Self::NoSuchField(_)
            | Self::SeveralValues { .. }
            | Self::Columns { .. }
            | Self::EntryTooLarge { .. }
            | Self::Codec { .. }
            | Self::Invalid(_) => ErrorKind::Invalid,
            Self::Corrupt { .. } => ErrorKind::Corrupt,
            Self::Pack(error) => error.kind(),
            Self::Transaction(error) => error.kind(),
        }
    }

    /// Whether the transaction may have been committed, or may still be.
    pub fn may_have_committed(&self) -> bool {
        matches!(self, Self::Transaction(error) if error.may_have_committed())
    }

    pub(crate) fn corrupt(what: impl std::fmt::Display, why: impl std::fmt::Display) -> Self {
        Self::Corrupt { detail: format!("{what}: {why}") }
    }
}

aspen_core::classify_error!(IndexError, IndexError::may_have_committed);

impl From<UnpackError> for IndexError {
    fn from(error: UnpackError) -> Self {
        Self::Corrupt { detail: error.to_string() }
    }
}

crate::error_conversions::from_invalid_key_and_value!(IndexError);
