//! Documents as they are read from a collection.

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::codec::Body;
use super::{DocumentError, DocumentId};

/// A document of a collection. It keeps the stored JSON text, and parses it only on request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Document {
    id: DocumentId,
    /// UTF-8 text.
    text: Bytes,
}

impl Document {
    pub(crate) fn of(id: DocumentId, body: Body) -> Self {
        Self { id, text: body.into_text() }
    }

    /// The document of a record, given its key and body.
    pub(crate) fn read(id: String, body: Body) -> Result<Self, DocumentError> {
        Ok(Self::of(DocumentId::stored(id)?, body))
    }

    /// Its id.
    pub fn id(&self) -> &DocumentId {
        &self.id
    }

    /// Its JSON text, without white space.
    pub fn text(&self) -> &str {
        std::str::from_utf8(&self.text).unwrap_or_default()
    }

    /// Its value.
    ///
    /// # Errors
    /// [`DocumentError::Corrupt`] when the stored text is not a JSON object.
    pub fn value(&self) -> Result<Value, DocumentError> {
        match serde_json::from_slice(&self.text) {
            Ok(value @ Value::Object(_)) => Ok(value),
            Ok(_) => Err(self.damaged("it is not an object")),
            Err(error) => Err(self.damaged(error)),
        }
    }

    /// Its value as a Rust type.
    ///
    /// # Errors
    /// [`DocumentError::OtherType`] when it does not have this type.
    pub fn to<T: DeserializeOwned>(&self) -> Result<T, DocumentError> {
        serde_json::from_slice(&self.text).map_err(|error| DocumentError::OtherType {
            id: Some(self.id.clone()),
            type_name: std::any::type_name::<T>(),
            problem: error.to_string(),
        })
    }

    fn damaged(&self, problem: impl std::fmt::Display) -> DocumentError {
        DocumentError::corrupt(format!("document {}", self.id), problem)
    }
}
