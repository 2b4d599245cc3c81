//! Typed tables: plain keys that encode a tuple element, with JSON values.

use aspen_core::{Key, KeyRange, KeyValue, Projection};
use aspen_layers::document;
use aspen_layers::table::{TableKeys, key_to_json, table_names};
use aspen_layers::tuple::{Element, Uuid};
use aspen_text::Dialect::Http;
use aspen_text::text::parse_hex;
use data_encoding::BASE64;
use serde_json::value::RawValue;
use serde_json::{Value as Json, json};

use super::{keys, ranges};
use crate::call::Call;
use crate::problem::{Result, invalid};
use crate::reply::{Reply, with_raw_field};

fn open(call: &Call) -> Result<TableKeys> {
    Ok(TableKeys::new(&call.namespace, call.params.required("name")?))
}

pub(super) async fn list(call: &Call) -> Result<Reply> {
    let names = table_names(&*call.store().await?, &call.namespace).await?;
    Ok(json!({"tables": names}).into())
}

pub(super) async fn page(call: &Call) -> Result<Reply> {
    let table = open(call)?;
    let KeyRange { start, end } = table.all();
    let start = stored_key(call, "from")?.map_or(start, Key::into_bytes);
    let range = KeyRange { start, end: stored_key(call, "to")?.map(Key::into_bytes).or(end) };
    if range.is_empty() {
        return Err(invalid("to", "must be greater than `from`"));
    }
    let (entries, page) = ranges::read_page(call, range, Projection::Full).await?;
    let rows: Vec<_> = entries.iter().map(|entry| row(&table, entry, json!({}))).collect();
    Ok(Reply::json_text(with_raw_field(&page, "entries", &format!("[{}]", rows.join(",")))))
}

pub(super) async fn get(call: &Call) -> Result<Reply> {
    let key = entry_key(call)?;
    let stored = json!({"stored_key_base64": BASE64.encode(key.as_bytes())});
    let (entry, token) = keys::read(call, key).await.map_err(|problem| problem.with(stored))?;
    let row = row(&open(call)?, &entry, json!({"token": token}));
    keys::conditional_reply(call, &entry, Reply::json_text(row))
}

pub(super) async fn put(call: &mut Call) -> Result<Reply> {
    let key = entry_key(call)?;
    // Like the library, store compact JSON of limited depth. SQL relies on that.
    let value = aspen_core::Value::new(call.json().await?.to_string());
    keys::set(call, key, value.map_err(|error| invalid("the body", error))?).await
}

pub(super) async fn delete(call: &Call) -> Result<Reply> {
    keys::remove(call, entry_key(call)?).await
}

/// Adds an entry's fields to an object. Plain writes can store keys and values that do not decode.
fn row(table: &TableKeys, entry: &KeyValue, mut json: Json) -> String {
    if let Ok(key) = table.decode(&entry.key) {
        json["key"] = key_to_json(&key);
        Http.protect_integers(&mut json);
    }
    json["stored_key_base64"] = BASE64.encode(entry.key.as_bytes()).into();
    json["mod_revision"] = Http.revision(entry.mod_revision);
    if let Ok(value) = serde_json::from_slice::<&RawValue>(entry.value.as_bytes()) {
        return with_raw_field(&json, "value", value.get());
    }
    json["value_base64"] = BASE64.encode(entry.value.as_bytes()).into();
    json.to_string()
}

fn entry_key(call: &Call) -> Result<Key> {
    stored_key(call, "key")?.ok_or_else(|| invalid("key", "missing"))
}

/// Encodes a parameter as the library encodes a key of the type `key_type`.
fn stored_key(call: &Call, name: &str) -> Result<Option<Key>> {
    let key_type = call.params.text("key_type")?.unwrap_or("string");
    let parse: fn(&[u8]) -> Option<Element> = match key_type {
        "string" => |bytes| str::from_utf8(bytes).ok().map(Element::from),
        "bytes" => |bytes| Some(bytes.into()),
        "json" => |bytes| element(document::parse(bytes).ok()?),
        "uuid" => uuid,
        _ => return Err(invalid("key_type", "expected string, json, bytes or uuid")),
    };
    let Some(bytes) = call.params.bytes(name) else { return Ok(None) };
    let element = parse(&bytes).ok_or_else(|| invalid(name, format!("not a {key_type} key")))?;
    open(call)?.subspace().pack(&(element,)).map(Some).map_err(|error| invalid(name, error))
}

fn uuid(text: &[u8]) -> Option<Element> {
    let digits: Vec<u8> = text.iter().copied().filter(|byte| *byte != b'-').collect();
    Some(Uuid::from_bytes(parse_hex(&digits)?.try_into().ok()?).into())
}

fn element(json: Json) -> Option<Element> {
    match json {
        Json::Null => Some(Element::Null),
        Json::Bool(truth) => Some(truth.into()),
        Json::Number(number) => {
            number.as_i128().map(Element::from).or(number.as_f64().map(Element::from))
        }
        Json::String(text) => Some(text.into()),
        Json::Array(items) => {
            items.into_iter().map(element).collect::<Option<_>>().map(Element::Tuple)
        }
        Json::Object(_) => None,
    }
}
