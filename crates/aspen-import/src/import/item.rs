//! The items of an import: keys with values, or documents.

use std::sync::Arc;

use aspen_core::{Key, Value};
use aspen_layers::document::{Collection, DocumentError, DocumentId, FieldPath, parse};
use aspen_layers::tuple::Uuid;
use bytes::Bytes;
use parking_lot::Mutex;
use serde_json::Value as Json;

use super::DocumentRows;
use super::extended_json::{KindsByPath, convert};

/// A record of the input, parsed.
#[derive(Debug)]
pub enum Item {
    /// A key and its value.
    Pair(Key, Value),
    /// A document, and its line.
    Document(DocumentId, Json, u64),
}

impl Item {
    /// The key or id: of several items with the same one, the last must win.
    pub(super) fn name(&self) -> Bytes {
        match self {
            Self::Pair(key, _) => key.clone().into_bytes(),
            Self::Document(id, ..) => Bytes::copy_from_slice(id.as_str().as_bytes()),
        }
    }
}

/// The conversion of lines to documents.
#[derive(Clone, Debug)]
pub(crate) struct DocumentImport {
    /// The collection that they are written to.
    pub(crate) collection: Collection,
    /// The field of a document's id; otherwise its line number gives the id.
    pub(crate) id_field: Option<FieldPath>,
    /// The prefix of ids that are made from line numbers.
    pub(crate) line_ids: LineIds,
    /// The columns, if the input is a table.
    pub(crate) table: Option<DocumentRows>,
    /// The kinds that the lines so far have shown.
    pub(crate) kinds: Arc<Mutex<KindsByPath>>,
}

impl DocumentImport {
    /// The document of a line, checked against the collection's schema. A saved document has its
    /// id beside it.
    pub(super) fn item(&self, text: &[u8], line: u64) -> Result<Item, String> {
        let mut document = parse(text).map_err(|error| explained(&error, text))?;
        // A path such as `_id['$oid']` names the id as the file has it.
        let written = self.id_field.as_ref().and_then(|path| id_at(path, &document).ok());
        let object_id = document["_id"]["$oid"].as_str().map(str::to_owned);
        if self.id_field.is_none() {
            document = match saved(document) {
                Ok((id, saved)) => return self.checked(Some(id), saved, line),
                Err(document) => document,
            };
        }
        if text.windows(2).any(|pair| pair == b"\"$") {
            convert(&mut document, "", &mut self.kinds.lock())?;
        }
        let id = match &self.id_field {
            Some(path) => Some(written.map_or_else(|| id_at(path, &document), Ok)?),
            None => object_id,
        };
        self.checked(id, document, line)
    }

    /// Checks a document against the collection. Without an id, it gets that of its line.
    pub(super) fn checked(
        &self,
        id: Option<String>,
        document: Json,
        line: u64,
    ) -> Result<Item, String> {
        let id = id.unwrap_or_else(|| self.line_ids.id(line));
        self.collection.check(&document).map_err(|error| error.to_string())?;
        let id = DocumentId::new(id).map_err(|error| error.to_string())?;
        Ok(Item::Document(id, document, line))
    }
}

/// The id and the document of a line as `aspen export --collection` and `aspen doc find --json`
/// write it: `{"id": "7", "document": {…}}`, and nothing else in it. Any other line comes back.
fn saved(mut line: Json) -> Result<(String, Json), Json> {
    let parts = match line.as_object() {
        Some(fields) if fields.len() == 2 => (fields.get("id"), fields.get("document")),
        _ => return Err(line),
    };
    match parts {
        (Some(Json::String(id)), Some(Json::Object(_))) => {
            let id = id.clone();
            Ok((id, line["document"].take()))
        }
        _ => Err(line),
    }
}

/// Says how to mend JSON that does not stand on one line.
fn explained(error: &DocumentError, text: &[u8]) -> String {
    match serde_json::from_slice::<serde_json::Map<String, Json>>(text) {
        Err(problem) => format!("not JSON: {}", crate::text::json_problem(&problem, text)),
        Ok(_) => error.to_string(),
    }
}

fn id_at(path: &FieldPath, document: &Json) -> Result<String, String> {
    match path.values(document)[..] {
        [Json::String(id)] => Ok(id.clone()),
        [Json::Number(id)] if !id.is_f64() => Ok(id.to_string()),
        _ => Err(format!("the id field {path} is neither a string nor an integer")),
    }
}

/// Ids made from line numbers: UUIDs of version 7 (RFC 9562) with the time at which the import
/// began. They sort as the lines do, and a resumed import gives a line the same id again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LineIds([u8; 16]);

/// The random bits of a UUID of version 7, which hold the line number here.
const LINE_BYTES: std::ops::Range<usize> = 10..16;

impl LineIds {
    /// The ids of an import that begins at present.
    pub(crate) fn generate() -> Self {
        let digits: String = DocumentId::generate().as_str().split('-').collect();
        Self::parse(&digits).unwrap_or(Self([0; 16]))
    }

    /// The ids with a prefix in hexadecimal.
    pub(crate) fn parse(digits: &str) -> Option<Self> {
        let bytes = crate::text::parse_hex(digits.as_bytes())?;
        Some(Self(bytes.try_into().ok()?))
    }

    /// The prefix in hexadecimal.
    pub(crate) fn to_hex(self) -> String {
        crate::text::hex(&self.0)
    }

    fn id(self, line: u64) -> String {
        let mut bytes = self.0;
        let [_, _, line @ ..] = line.to_be_bytes();
        bytes[LINE_BYTES].copy_from_slice(&line);
        Uuid::from_bytes(bytes).to_string()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use super::*;

    #[test]
    fn a_saved_document_has_its_id_beside_it() {
        let saved = |text: &str| saved(serde_json::from_str(text).unwrap());
        let (id, document) = saved(r#"{"id": "7", "document": {"a": 1}}"#).unwrap();
        assert_eq!((id.as_str(), document), ("7", serde_json::json!({"a": 1})));
        for other in [
            r#"{"id": 7, "document": {}}"#,
            r#"{"id": "7", "document": "a page"}"#,
            r#"{"id": "7", "document": {}, "more": 1}"#,
            r#"{"document": {}}"#,
            "[]",
        ] {
            assert_eq!(saved(other).unwrap_err(), serde_json::from_str::<Json>(other).unwrap());
        }
    }

    #[test]
    fn ids_of_lines_sort_as_the_lines_and_come_back() {
        let ids = LineIds::generate();
        assert_eq!(LineIds::parse(&ids.to_hex()), Some(ids));
        assert!(ids.id(9) < ids.id(10) && ids.id(255) < ids.id(256));
        assert_eq!(&ids.id(1)[14..15], "7");
        assert_ne!(ids.id(1), LineIds::generate().id(1));
    }
}
