//! Untyped access to the typed tables of `aspen-db`, for tools that do not know their Rust types.

use aspen_core::{Key, KeyRange, KeyValueStore, ReadError};
use bytes::Bytes;
use serde_json::Value as Json;

use crate::Namespace;
use crate::names::list_names;
use crate::subspace::Subspace;
use crate::tuple::{Element, UnpackError};

/// The keys of a table. Each packs one tuple element, and its value is JSON.
#[derive(Clone, Debug)]
pub struct TableKeys(Subspace);

impl TableKeys {
    /// Returns the keys of the table with this name.
    pub fn new(namespace: &Namespace, name: &str) -> Self {
        // A zero byte would put the whole table in one shard.
        let escaped = name.replace('%', "%25").replace('/', "%2F").replace('\0', "%00");
        Self(Subspace::new(namespace.join(format!("table/{escaped}/"))))
    }

    /// Returns the subspace of the entries.
    pub fn subspace(&self) -> &Subspace {
        &self.0
    }

    /// Returns the range of all entries.
    pub fn all(&self) -> KeyRange {
        self.0.all()
    }

    /// Decodes a stored key.
    ///
    /// # Errors
    /// If the key was not written through a table.
    pub fn decode(&self, key: &Key) -> Result<Element, UnpackError> {
        self.0.unpack(key).map(|(element,)| element)
    }
}

/// Returns whether a stored key has the form of a table's entry, in any namespace.
pub fn is_entry_key(key: &Key) -> bool {
    let key = key.as_bytes();
    let names = (0..key.len()).filter_map(|at| key[at..].strip_prefix(b"table/"));
    let mut elements = names.filter_map(|name| name.splitn(2, |byte| *byte == b'/').nth(1));
    // Some type codes are printable, so text can happen to look like a float or a UUID.
    elements.any(|element| {
        (element.len() == 1 || !aspen_core::number::is_text(element))
            && crate::tuple::unpack::<(Element,)>(element).is_ok()
    })
}

/// Returns the names of the tables that have entries, in order.
///
/// # Errors
/// If a read fails.
pub async fn table_names(
    store: &dyn KeyValueStore,
    namespace: &Namespace,
) -> Result<Vec<String>, ReadError> {
    let unescape = |name: &Bytes| {
        String::from_utf8_lossy(name).replace("%00", "\0").replace("%2F", "/").replace("%25", "%")
    };
    let mut names: Vec<_> =
        list_names(store, namespace.join("table/"), b'/').await?.iter().map(unescape).collect();
    names.sort();
    Ok(names)
}

/// Converts a key to JSON. Tuples and bytes become arrays. UUIDs, integers outside `i64` and
/// non-finite floats become strings.
pub fn key_to_json(key: &Element) -> Json {
    match key {
        Element::Null => Json::Null,
        Element::Bytes(bytes) => bytes[..].into(),
        Element::String(text) => text.as_str().into(),
        Element::Tuple(tuple) => tuple.elements().iter().map(key_to_json).collect(),
        Element::Integer(integer) => {
            i64::try_from(integer).map_or_else(|_| integer.to_string().into(), Json::from)
        }
        Element::Float(float) if float.is_finite() => (*float).into(),
        Element::Double(double) if double.is_finite() => (*double).into(),
        Element::Bool(truth) => (*truth).into(),
        other => other.to_string().into(),
    }
}
