//! The codec that stores documents as records of an indexed collection.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};

use aspen_core::InvalidRequest;
use bytes::Bytes;
use serde_json::Value;

use super::field::{FieldPath, ID_PATH, field_of_json_path};
use super::member::parse_member;
use super::place::{Arrays, Place, Reached};
use crate::index::{Codec, CodecError, NoSuchField};
use crate::tuple::Element;

/// Parsing a whole document costs about as much as parsing this many single members.
const MEMBERS_PARSED_MAX: u32 = 4;

/// The codec of documents, with their ids as keys. It has the id and the JSON text of fields;
/// indexes and queries read the values to compare by their places.
pub(crate) struct DocumentCodec;

/// A document's JSON text, parsed when the value is first needed.
pub(crate) struct Body {
    text: Bytes,
    value: OnceLock<Value>,
    /// How often a single member was asked for.
    visits: AtomicU32,
}

impl Body {
    /// The body of a value.
    pub(crate) fn of(value: Value) -> Self {
        Self { text: value.to_string().into(), value: value.into(), visits: 0.into() }
    }

    pub(crate) fn text(&self) -> &Bytes {
        &self.text
    }

    pub(crate) fn into_text(self) -> Bytes {
        self.text
    }

    /// Follows a path. Queries and indexes mostly ask a document for few fields, so only those
    /// are parsed at first.
    pub(super) fn reach<T>(
        &self,
        place: &Place,
        arrays: Arrays,
        read: impl FnOnce(Reached<'_>) -> T,
    ) -> Result<T, InvalidRequest> {
        let is_early = self.value.get().is_none()
            && self.visits.fetch_add(1, Ordering::Relaxed) < MEMBERS_PARSED_MAX;
        let has_fallback = place.fallbacks.first().is_some_and(|(at, _)| *at == 0);
        let name = place.path.first_name().filter(|_| is_early);
        Ok(match name.and_then(|name| parse_member(&self.text, name)) {
            Some(Value::Null) if has_fallback => read(place.reach(0, self.value()?, arrays)),
            Some(member) => read(place.reach(1, &member, arrays)),
            None => read(place.reach(0, self.value()?, arrays)),
        })
    }

    pub(super) fn value(&self) -> Result<&Value, InvalidRequest> {
        if let Some(value) = self.value.get() {
            return Ok(value);
        }
        let parsed = serde_json::from_slice(&self.text).map_err(|error| {
            InvalidRequest::new(format!("a stored document is invalid JSON: {error}"))
        })?;
        Ok(self.value.get_or_init(|| parsed))
    }
}

impl Codec for DocumentCodec {
    type Key = (String,);
    type Record = Body;

    fn encode(&self, body: &Body) -> Result<Bytes, CodecError> {
        Ok(body.text.clone())
    }

    fn decode(&self, text: Bytes) -> Result<Body, CodecError> {
        std::str::from_utf8(&text).map_err(CodecError::new)?;
        Ok(Body { text, value: OnceLock::new(), visits: 0.into() })
    }

    fn field(&self, id: &(String,), body: &Body, path: &str) -> Result<Vec<Element>, NoSuchField> {
        let json = match field_of_json_path(path) {
            None if path == ID_PATH => return Ok(vec![id.0.as_str().into()]),
            None => return Err(NoSuchField::new(path)),
            Some(ID_PATH) => Value::from(id.0.as_str()),
            Some(field) => {
                let document =
                    body.value().map_err(|error| NoSuchField::new(format!("{field} ({error})")))?;
                FieldPath::new(field).map_err(|_| NoSuchField::new(field))?.value(document)
            }
        };
        Ok(vec![json.to_string().into()])
    }

    fn key_fields(&self) -> &[&str] {
        &[ID_PATH]
    }
}
