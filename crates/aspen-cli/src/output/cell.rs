//! The cells of printed rows.

use serde_json::{Map, Value as Json};

use crate::text;

/// A value in a row. Each output format decides how to write it.
#[derive(Clone, Debug)]
pub(crate) enum Cell {
    /// Text for people, which is never shortened.
    Label(String),
    /// A key or a name, which is never shortened.
    Name(Vec<u8>),
    /// A stored value.
    Bytes(Vec<u8>),
    Json(Json),
}

impl Cell {
    pub(crate) fn json(value: impl Into<Json>) -> Self {
        Self::Json(value.into())
    }

    /// Returns the exact content. Null is empty.
    pub(super) fn into_bytes(self) -> Vec<u8> {
        match self {
            Self::Name(bytes) | Self::Bytes(bytes) => bytes,
            Self::Label(text) | Self::Json(Json::String(text)) => text.into(),
            Self::Json(Json::Null) => Vec::new(),
            Self::Json(other) => other.to_string().into(),
        }
    }

    pub(crate) fn insert_into(self, object: &mut Map<String, Json>, name: &str) {
        match self {
            Self::Json(value) => drop(object.insert(name.to_owned(), value)),
            other => text::insert_bytes(object, name, &other.into_bytes()),
        }
    }
}
