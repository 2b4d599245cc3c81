//! Errors of operations on documents.

use aspen_core::{ErrorKind, InvalidRequest};
use aspen_txn::TransactionError;

use super::schema::SchemaViolation;
use super::shape::{DOCUMENT_BYTES_MAX, DOCUMENT_DEPTH_MAX};
use super::{DocumentId, PatchError};
use crate::directory::DirectoryError;
use crate::index::{IndexError, SUCCESSOR_SUFFIX};
use crate::query::QueryError;
use crate::tuple::PackError;

/// Why an operation on documents failed.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum DocumentError {
    /// The text is not JSON.
    #[error("not JSON: {problem}")]
    NotJson {
        /// The parser's message.
        problem: String,
    },
    /// The document is not a JSON object.
    #[error("a document is a JSON object, not {found}")]
    NotAnObject {
        /// The type of the value.
        found: &'static str,
    },
    /// Objects and arrays are nested too deeply.
    #[error("objects and arrays are nested deeper than {DOCUMENT_DEPTH_MAX} (DOCUMENT_DEPTH_MAX)")]
    TooDeep,
    /// The document is too large.
    #[error(
        "document of {bytes} bytes exceeds the limit of {DOCUMENT_BYTES_MAX} bytes \
         (DOCUMENT_BYTES_MAX)"
    )]
    TooLarge {
        /// Its size as compact JSON.
        bytes: usize,
    },
    /// An integer exceeds 64 bits, and would silently become a float.
    #[error("the integer {digits} does not fit in 64 bits; store it as a string instead")]
    IntegerOutOfRange {
        /// The integer, or its first digits.
        digits: String,
    },
    /// The id is invalid.
    #[error("invalid id: {problem}")]
    InvalidId {
        /// What is wrong with it.
        problem: String,
    },
    /// The document violates the collection's schema.
    #[error(transparent)]
    Schema(#[from] SchemaViolation),
    /// The schema cannot be used.
    #[error("invalid JSON Schema{}: {problem}", at(.pointer))]
    InvalidSchema {
        /// Where in the schema, as a JSON Pointer (RFC 6901).
        pointer: String,
        /// What is wrong there.
        problem: String,
    },
    /// The document to be inserted already exists.
    #[error("document {id} already exists")]
    Exists {
        /// Its id.
        id: DocumentId,
    },
    /// The document does not exist.
    #[error("no document {id}")]
    Missing {
        /// Its id.
        id: DocumentId,
    },
    /// Another document has the same values in a unique index.
    #[error("duplicate value {values} in unique index `{index}` (used by document {other})")]
    NotUnique {
        /// The index.
        index: String,
        /// The values.
        values: String,
        /// The id of the other document.
        other: String,
    },
    /// The patch is invalid, or does not apply.
    #[error(transparent)]
    Patch(#[from] PatchError),
    /// The JSONPath query cannot be parsed.
    #[error("invalid JSONPath {path:?}: {problem}")]
    InvalidPath {
        /// The query.
        path: String,
        /// What is wrong with it.
        problem: String,
    },
    /// The path of a field cannot be parsed.
    #[error("invalid field path {path:?}: {problem}")]
    InvalidField {
        /// The path.
        path: String,
        /// What is wrong with it.
        problem: String,
    },
    /// The filter cannot be parsed.
    #[error("invalid filter at offset {offset}: expected {expected}, found {found:?}")]
    InvalidFilter {
        /// The position of the error, in bytes.
        offset: usize,
        /// The expected text.
        expected: String,
        /// The text at the position.
        found: String,
    },
    /// The document cannot be converted to or from the Rust type.
    #[error("cannot convert document{} to or from {type_name}: {problem}", named(.id))]
    OtherType {
        /// The document's id, if it has one.
        id: Option<DocumentId>,
        /// The Rust type.
        type_name: &'static str,
        /// The conversion error.
        problem: String,
    },
    /// The collection does not exist.
    #[error("no collection {name}")]
    NoCollection {
        /// Its path, or the prefix of its keys.
        name: String,
    },
    /// The collection to be created already exists.
    #[error("collection {name} already exists")]
    CollectionExists {
        /// Its path, or the prefix of its keys.
        name: String,
    },
    /// Directories below the collection are not empty, and would be dropped with it.
    #[error("collection {name} cannot be dropped alone: {below} is below it and not empty")]
    NotAlone {
        /// Its path.
        name: String,
        /// A path below it, usually of another collection.
        below: String,
    },
    /// The stored data is damaged.
    #[error("{what} is damaged: {problem}")]
    Corrupt {
        /// The collection or document.
        what: String,
        /// What is wrong.
        problem: String,
    },
    /// The index layer failed.
    #[error(transparent)]
    Index(IndexError),
    /// A query failed.
    #[error(transparent)]
    Query(QueryError),
    /// The request breaks a rule or a limit; the message names it.
    #[error(transparent)]
    Invalid(#[from] InvalidRequest),
    /// A directory operation failed.
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    /// A key cannot be encoded, usually because the collection's prefix is too long.
    #[error(transparent)]
    Pack(#[from] PackError),
    /// The transaction failed.
    #[error(transparent)]
    Transaction(#[from] TransactionError),
}

fn at(pointer: &str) -> String {
    match pointer {
        "" => String::new(),
        pointer => format!(" at {pointer}"),
    }
}

fn named(id: &Option<DocumentId>) -> String {
    id.as_ref().map(|id| format!(" {id}")).unwrap_or_default()
}

impl DocumentError {
    /// Returns the error's kind, which tells the caller how to handle it.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::NotJson { .. }
            | Self::NotAnObject { .. }
            | Self::TooDeep
            | Self::TooLarge { .. }
            | Self::IntegerOutOfRange { .. }
            | Self::InvalidId { .. }
            | Self::Schema(_)
            | Self::InvalidSchema { .. }
            | Self::InvalidPath { .. }
            | Self::InvalidField { .. }
            | Self::InvalidFilter { .. }
            | Self::Invalid(_)
            | Self::OtherType { .. } => ErrorKind::Invalid,
            Self::Exists { .. }
            | Self::Missing { .. }
            | Self::NotUnique { .. }
            | Self::NoCollection { .. }
            | Self::CollectionExists { .. }
            | Self::NotAlone { .. } => ErrorKind::Conflict,
            Self::Patch(error) => error.kind(),
            Self::Corrupt { .. } => ErrorKind::Corrupt,
            Self::Index(error) => error.kind(),
            Self::Query(error) => error.kind(),
            Self::Directory(error) => error.kind(),
            Self::Pack(error) => error.kind(),
            Self::Transaction(error) => error.kind(),
        }
    }

    /// Whether the transaction may have been committed, or may still be.
    pub fn may_have_committed(&self) -> bool {
        match self {
            Self::Transaction(error) => error.may_have_committed(),
            Self::Index(error) => error.may_have_committed(),
            Self::Directory(error) => error.may_have_committed(),
            _ => false,
        }
    }

    pub(crate) fn no_index(name: &str) -> Self {
        Self::Index(IndexError::NoSuchIndex { name: name.to_owned() })
    }

    pub(crate) fn corrupt(what: impl std::fmt::Display, problem: impl std::fmt::Display) -> Self {
        Self::Corrupt { what: what.to_string(), problem: problem.to_string() }
    }
}

aspen_core::classify_error!(DocumentError, DocumentError::may_have_committed);

impl From<IndexError> for DocumentError {
    fn from(error: IndexError) -> Self {
        match error {
            IndexError::NotUnique { index, values, other, .. } => {
                // These are the index forms of all lists and of all objects.
                let list = "<any list; to index its items, end the field's path with [*]>";
                let object = "<any object; to compare objects, index their fields>";
                let values = values.replace(r#"b"[""#, list).replace(r#"b"{""#, object);
                let index = index.trim_end_matches(SUCCESSOR_SUFFIX).to_owned();
                Self::NotUnique { index, values, other: id_in(&other) }
            }
            IndexError::Exists { key } => match DocumentId::new(id_in(&key)) {
                Ok(id) => Self::Exists { id },
                Err(error) => error,
            },
            IndexError::NoCollection { name } => Self::NoCollection { name },
            IndexError::Transaction(error) => Self::Transaction(error),
            IndexError::Pack(error) => Self::Pack(error),
            IndexError::Invalid(error) => Self::Invalid(error),
            error => Self::Index(error),
        }
    }
}

impl From<QueryError> for DocumentError {
    fn from(error: QueryError) -> Self {
        match error {
            QueryError::Index(error) => error.into(),
            QueryError::Invalid(error) => Self::Invalid(error),
            error => Self::Query(error),
        }
    }
}

/// The id in a key that an error of the index layer shows as a tuple.
pub(super) fn id_in(key: &str) -> String {
    let quoted = key.strip_prefix('(').and_then(|key| key.strip_suffix(')'));
    let id = quoted.and_then(|quoted| serde_json::from_str(quoted).ok());
    id.unwrap_or_else(|| key.to_owned())
}

crate::error_conversions::from_invalid_key_and_value!(DocumentError);
