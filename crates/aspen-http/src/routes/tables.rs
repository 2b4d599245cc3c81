//! Typed tables: plain keys that encode a tuple element, with JSON values.

use aspen_core::{Key, KeyRange, KeyValue, Projection};
use aspen_layers::table::{TableKeys, table_names};
use aspen_text::Dialect::Http;
use data_encoding::BASE64;
use serde_json::value::RawValue;
use serde_json::{Value as Json, json};

use super::table_keys::{from_param, listed};
use super::{keys, ranges};
use crate::call::Call;
use crate::problem::{Result, invalid};
use crate::reply::{Reply, with_raw_field};

pub(super) fn open(call: &Call) -> Result<TableKeys> {
    Ok(TableKeys::new(&call.namespace, call.params.required("name")?))
}

pub(super) async fn list(call: &Call) -> Result<Reply> {
    let names = table_names(&*call.store().await?, &call.namespace).await?;
    Ok(json!({"tables": names}).into())
}

pub(super) async fn page(call: &Call) -> Result<Reply> {
    let table = open(call)?;
    let KeyRange { start, end } = table.all();
    let start = from_param(call, &table, "from").await?.map_or(start, Key::into_bytes);
    let range =
        KeyRange { start, end: from_param(call, &table, "to").await?.map(Key::into_bytes).or(end) };
    if range.is_empty() {
        return Err(invalid("to", "must be greater than `from`"));
    }
    let (entries, page) = ranges::read_page(call, range, Projection::Full).await?;
    let rows: Vec<_> = entries.iter().map(|entry| row(&table, entry, json!({}))).collect();
    Ok(Reply::json_text(with_raw_field(&page, "entries", &format!("[{}]", rows.join(",")))))
}

pub(super) async fn get(call: &Call) -> Result<Reply> {
    let key = entry_key(call).await?;
    let stored = json!({"stored_key_base64": BASE64.encode(key.as_bytes())});
    let (entry, token) = keys::read(call, key).await.map_err(|problem| problem.with(stored))?;
    let row = row(&open(call)?, &entry, json!({"token": token}));
    keys::conditional_reply(call, &entry, Reply::json_text(row))
}

pub(super) async fn put(call: &mut Call) -> Result<Reply> {
    let key = entry_key(call).await?;
    // Like the library, store compact JSON of limited depth. SQL relies on that.
    let value = aspen_core::Value::new(call.json().await?.to_string());
    keys::set(call, key, value.map_err(|error| invalid("the body", error))?).await
}

pub(super) async fn delete(call: &Call) -> Result<Reply> {
    keys::remove(call, entry_key(call).await?).await
}

/// Adds an entry's fields to an object. Plain writes can store keys and values that do not decode.
fn row(table: &TableKeys, entry: &KeyValue, mut json: Json) -> String {
    if let Ok(key) = table.decode(&entry.key) {
        json["key"] = listed(&key);
    }
    json["stored_key_base64"] = BASE64.encode(entry.key.as_bytes()).into();
    json["mod_revision"] = Http.revision(entry.mod_revision);
    if let Ok(value) = serde_json::from_slice::<&RawValue>(entry.value.as_bytes()) {
        return with_raw_field(&json, "value", value.get());
    }
    json["value_base64"] = BASE64.encode(entry.value.as_bytes()).into();
    json.to_string()
}

pub(super) async fn entry_key(call: &Call) -> Result<Key> {
    from_param(call, &open(call)?, "key").await?.ok_or_else(|| invalid("key", "missing"))
}
