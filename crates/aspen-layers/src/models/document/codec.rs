//! The codec that stores documents as records of an indexed collection.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use serde_json::Value;

use super::field::{EXACT_PREFIX, FieldPath, ID_PATH, element, exact_element, field_of_json_path};
use super::member::parse_member;
use super::{DocumentError, DocumentIndex};
use crate::index::{Codec, CodecError, NoSuchField};
use crate::tuple::Element;

/// The codec of documents, with their ids as keys.
#[derive(Default)]
pub(crate) struct DocumentCodec {
    /// The parsed paths of the indexes, which every write needs.
    paths: BTreeMap<String, FieldPath>,
}

impl DocumentCodec {
    /// The codec for a collection with these indexes.
    pub(crate) fn with(indexes: &[DocumentIndex]) -> Result<Self, DocumentError> {
        let paths = indexes.iter().flat_map(|index| index.fields.iter().chain(&index.covering));
        let paths = paths.filter(|path| *path != ID_PATH);
        let paths = paths.map(|path| FieldPath::new(path).map(|path| (path.to_string(), path)));
        Ok(Self { paths: paths.collect::<Result<_, _>>()? })
    }

    /// Applies a function to a document and the parsed path.
    fn at<T>(
        &self,
        body: &Body,
        path: &str,
        find: impl FnOnce(&FieldPath, &Value) -> T,
    ) -> Result<T, NoSuchField> {
        let parsed;
        let named = match self.paths.get(path) {
            Some(known) => known,
            None => {
                parsed = FieldPath::new(path).map_err(|_| NoSuchField::new(path))?;
                &parsed
            }
        };
        let value = body
            .value()
            .map_err(|error| NoSuchField::new(format!("{path} (invalid JSON: {error})")))?;
        Ok(find(named, value))
    }
}

/// A document's JSON text, parsed when the value is first needed.
pub(crate) struct Body {
    text: Bytes,
    value: OnceLock<Value>,
    /// Whether a single member was parsed.
    is_visited: AtomicBool,
}

impl Body {
    /// The body of a value.
    pub(crate) fn of(value: Value) -> Self {
        Self { text: value.to_string().into(), value: value.into(), is_visited: false.into() }
    }

    pub(crate) fn text(&self) -> &Bytes {
        &self.text
    }

    pub(crate) fn into_text(self) -> Bytes {
        self.text
    }

    /// A member, if it is the first that is asked for: for several it pays to parse all at once.
    fn first_member(&self, name: &str) -> Option<Value> {
        let is_first = self.value.get().is_none() && !self.is_visited.swap(true, Ordering::Relaxed);
        is_first.then(|| parse_member(&self.text, name))?
    }

    fn value(&self) -> Result<&Value, String> {
        if let Some(value) = self.value.get() {
            return Ok(value);
        }
        let parsed = serde_json::from_slice(&self.text).map_err(|error| error.to_string())?;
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
        Ok(Body { text, value: OnceLock::new(), is_visited: false.into() })
    }

    fn field(&self, id: &(String,), body: &Body, path: &str) -> Result<Vec<Element>, NoSuchField> {
        if let Some(path) = field_of_json_path(path) {
            let json = match path {
                ID_PATH => Value::from(id.0.as_str()).to_string(),
                path => self.at(body, path, |path, value| path.value(value).to_string())?,
            };
            return Ok(vec![json.into()]);
        }
        if let Some(path) = path.strip_prefix(EXACT_PREFIX) {
            return self.at(body, path, |path, value| {
                path.values(value).into_iter().map(exact_element).collect()
            });
        }
        if path == ID_PATH {
            return Ok(vec![id.0.as_str().into()]);
        }
        // Queries and indexes mostly ask a document for one field.
        if let Some(indexed) = self.paths.get(path)
            && let Some(member) = indexed.first_name().and_then(|name| body.first_member(name))
        {
            return Ok(indexed.values_after(1, &member).into_iter().map(element).collect());
        }
        self.at(body, path, |path, value| path.values(value).into_iter().map(element).collect())
    }

    fn key_fields(&self) -> &[&str] {
        &[ID_PATH]
    }
}
