//! Encodes the keys of tables as the libraries do.

use aspen_core::{Consistency, Key, ReadRequest};
use aspen_layers::document;
use aspen_layers::table::{TableKeys, key_to_json};
use aspen_layers::tuple::{Element, Tuple, Uuid};
use aspen_text::Dialect::Http;
use aspen_text::text::parse_hex;
use data_encoding::BASE64;
use serde_json::Value as Json;

use crate::call::Call;
use crate::problem::{Result, invalid};

/// Enough for a tuple of six UUIDs.
const KEY_CANDIDATES_MAX: usize = 64;

/// Encodes a parameter as a key of the type `key_type`.
pub(super) async fn from_param(call: &Call, table: &TableKeys, name: &str) -> Result<Option<Key>> {
    let key_type = call.params.text("key_type")?.unwrap_or("string");
    if !["string", "json", "bytes", "uuid", "stored"].contains(&key_type) {
        return Err(invalid("key_type", "expected string, json, bytes, uuid or stored"));
    }
    let Some(bytes) = call.params.bytes(name) else { return Ok(None) };
    let malformed = || invalid(name, format!("not a {key_type} key"));
    let element = match key_type {
        "string" => str::from_utf8(&bytes).ok().map(Element::from),
        "bytes" => Some(bytes.into()),
        "uuid" => uuid(&bytes),
        "stored" => {
            let key = BASE64.decode(&bytes).ok().and_then(|bytes| Key::new(bytes).ok());
            return key
                .filter(|key| table.subspace().contains(key))
                .map(Some)
                .ok_or_else(malformed);
        }
        _ => {
            let json = document::parse(&bytes).map_err(|_| malformed())?;
            return find(call, table, name, &json).await.map(Some);
        }
    };
    pack(table, name, element.ok_or_else(malformed)?).map(Some)
}

/// Encodes a key in JSON. Listings show UUIDs and large integers as strings, and bytes as arrays.
/// If the literal key is absent, an existing entry that is listed in this form takes its place.
pub(super) async fn find(call: &Call, table: &TableKeys, name: &str, json: &Json) -> Result<Key> {
    let mut keys = Vec::new();
    // Checking the literal key's size first bounds the work for the others.
    for count_max in [1, KEY_CANDIDATES_MAX] {
        let packed = candidates(json, count_max).into_iter().map(|key| pack(table, name, key));
        keys = packed.collect::<Result<_>>()?;
    }
    let literal = keys.first().cloned().ok_or_else(|| invalid(name, "not a json key"))?;
    if keys.len() == 1 {
        return Ok(literal);
    }
    let request = ReadRequest { keys, consistency: Consistency::Linearizable };
    let found = call.store().await?.read(request).await?.values;
    Ok(found.into_iter().flatten().next().map_or(literal, |entry| entry.key))
}

fn pack(table: &TableKeys, name: &str, element: Element) -> Result<Key> {
    table.subspace().pack(&(element,)).map_err(|error| invalid(name, error))
}

/// Returns the keys that the JSON can stand for, the literal one first.
fn candidates(json: &Json, count_max: usize) -> Vec<Element> {
    let mut found: Vec<Element> = match json {
        Json::Null => vec![Element::Null],
        Json::Bool(truth) => vec![(*truth).into()],
        Json::Number(number) => match (number.as_i128(), number.as_f64()) {
            (Some(integer), _) => vec![integer.into()],
            (None, Some(double)) if f64::from(double as f32) == double => {
                vec![double.into(), (double as f32).into()]
            }
            (None, double) => double.into_iter().map(Element::from).collect(),
        },
        Json::String(text) => [text.as_str().into()].into_iter().chain(listed_as(text)).collect(),
        Json::Array(items) => {
            let bytes: Option<Vec<u8>> =
                items.iter().map(|item| item.as_u64()?.try_into().ok()).collect();
            tuples(items, count_max)
                .into_iter()
                .map(Element::Tuple)
                .chain(bytes.map(Element::from))
                .collect()
        }
        Json::Object(fields) => tagged(json).filter(|_| fields.len() == 1).into_iter().collect(),
    };
    found.truncate(count_max);
    found
}

fn tuples(items: &[Json], count_max: usize) -> Vec<Tuple> {
    let mut tuples = vec![Tuple::new()];
    for item in items {
        let options = candidates(item, count_max);
        let Some((literal, others)) = options.split_first() else { return Vec::new() };
        let more = others
            .iter()
            .flat_map(|other| tuples.iter().map(|tuple| tuple.clone().with(other.clone())));
        let more: Vec<_> = more.take(count_max - tuples.len()).collect();
        tuples.iter_mut().for_each(|tuple| tuple.push(literal.clone()));
        tuples.extend(more);
    }
    tuples
}

/// Returns the key of another type that is listed as this string.
fn listed_as(text: &str) -> Option<Element> {
    let parsed = [
        uuid(text.as_bytes()),
        text.parse::<i128>().ok().map(Element::from),
        text.parse::<u128>().ok().map(Element::from),
        text.parse::<f64>().ok().map(Element::from),
    ];
    parsed.into_iter().flatten().find(|key| listed(key) == text)
}

/// Returns a key as listings show it.
pub(super) fn listed(key: &Element) -> Json {
    let mut json = key_to_json(key);
    Http.protect_integers(&mut json);
    json
}

fn tagged(json: &Json) -> Option<Element> {
    match (json["uuid"].as_str(), json["base64"].as_str()) {
        (Some(text), _) => uuid(text.as_bytes()),
        (None, text) => BASE64.decode(text?.as_bytes()).ok().map(Element::from),
    }
}

fn uuid(text: &[u8]) -> Option<Element> {
    let digits: Vec<u8> = text.iter().copied().filter(|byte| *byte != b'-').collect();
    Some(Uuid::from_bytes(parse_hex(&digits)?.try_into().ok()?).into())
}
