//! The changes of tables and collections, each as one line of JSON.

use aspen_core::{Key, Value, WatchChange, WatchEvent};
use aspen_layers::document::{DocumentChange, DocumentEvent};
use aspen_layers::table::{TableKeys, key_to_json};
use data_encoding::BASE64;
use serde_json::value::RawValue;
use serde_json::{Value as Json, json};

use crate::Dialect;

/// Formats the change of a document.
pub(crate) fn document_change(change: &DocumentChange) -> String {
    let text = change.document.as_ref().map(|document| document.text().as_bytes());
    with_content(json!({"id": change.id.as_str()}), "document", text)
}

/// Formats the change of a document, with its previous version if there is one.
#[doc(hidden)]
pub fn document_event(event: &DocumentEvent) -> String {
    let previous = event.previous.as_ref().map(|document| document.text().as_bytes());
    with_raw(document_change(&event.change), "previous", previous)
}

/// Formats an event of a table.
pub fn table_event(table: &TableKeys, event: &WatchEvent, dialect: Dialect) -> String {
    let change = match &event.change {
        WatchChange::Put(entry) => entry_change(table, &entry.key, Some(&entry.value), dialect),
        WatchChange::Delete { key, .. } => entry_change(table, key, None, dialect),
    };
    with_raw(change, "previous", event.previous.as_ref().map(|entry| entry.value.as_bytes()))
}

/// Formats the new value of a table's entry, or its deletion.
pub(crate) fn entry_change(
    table: &TableKeys,
    key: &Key,
    value: Option<&Value>,
    dialect: Dialect,
) -> String {
    let mut fields = json!({});
    if let Ok(key) = table.decode(key) {
        fields["key"] = key_to_json(&key);
        dialect.protect_integers(&mut fields);
    }
    fields["stored_key_base64"] = BASE64.encode(key.as_bytes()).into();
    with_content(fields, "value", value.map(Value::as_bytes))
}

fn with_content(mut fields: Json, name: &str, content: Option<&[u8]>) -> String {
    fields["type"] = if content.is_some() { "put" } else { "delete" }.into();
    with_raw(fields.to_string(), name, content)
}

/// Adds stored JSON without rounding its numbers. A plain write may have stored any bytes.
fn with_raw(mut object: String, name: &str, content: Option<&[u8]>) -> String {
    let Some(content) = content else { return object };
    object.pop();
    match serde_json::from_slice::<&RawValue>(content) {
        Ok(raw) => format!("{object},\"{name}\":{}}}", raw.get().replace(['\n', '\r'], "")),
        Err(_) => format!("{object},\"{name}_base64\":\"{}\"}}", BASE64.encode(content)),
    }
}
