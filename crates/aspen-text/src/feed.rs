//! The changes of tables and collections, each as one line of JSON.

use aspen_core::{Key, Value, WatchChange, WatchEvent};
use aspen_layers::document::DocumentChange;
use aspen_layers::table::{TableKeys, key_to_json};
use data_encoding::BASE64;
use serde_json::value::RawValue;
use serde_json::{Value as Json, json};

use crate::Dialect;

/// Formats the change of a document.
pub fn document_change(change: &DocumentChange) -> String {
    let text = change.document.as_ref().map(|document| document.text().as_bytes());
    with_content(json!({"id": change.id.as_str()}), "document", text)
}

/// Formats an event of a table.
pub fn table_event(table: &TableKeys, event: &WatchEvent, dialect: Dialect) -> String {
    match &event.change {
        WatchChange::Put(entry) => entry_change(table, &entry.key, Some(&entry.value), dialect),
        WatchChange::Delete { key, .. } => entry_change(table, key, None, dialect),
    }
}

/// Formats the new value of a table's entry, or its deletion.
pub fn entry_change(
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

/// Adds stored JSON without rounding its numbers. A plain write may have stored any bytes.
fn with_content(mut fields: Json, name: &str, content: Option<&[u8]>) -> String {
    fields["type"] = if content.is_some() { "put" } else { "delete" }.into();
    let Some(content) = content else { return fields.to_string() };
    let Ok(raw) = serde_json::from_slice::<&RawValue>(content) else {
        fields[format!("{name}_base64")] = BASE64.encode(content).into();
        return fields.to_string();
    };
    let mut open = fields.to_string();
    open.pop();
    format!("{open},\"{name}\":{}}}", raw.get().replace(['\n', '\r'], ""))
}
