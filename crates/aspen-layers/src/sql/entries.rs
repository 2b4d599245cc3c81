//! Converts the keys of a typed table to and from SQL values.

use aspen_core::SqlValue;
use serde_json::Value as Json;

use super::json::to_sql;
use crate::FieldKind;
use crate::table::key_to_json;
use crate::tuple::{Element, Uuid};

pub(super) fn key_to_sql(key: Element) -> SqlValue {
    match key {
        Element::Bytes(bytes) => SqlValue::Blob(bytes),
        Element::String(text) => SqlValue::Text(text),
        _ if let Some(digits) = FieldKind::Decimal.text(&key) => SqlValue::of_decimal(&digits),
        other => to_sql(&key_to_json(&other).to_string()),
    }
}

/// Returns the key that equals `value` and has the type of `example`, if that is certain.
pub(super) fn key_from_sql(value: &SqlValue, example: &Element) -> Option<Element> {
    match (value, example) {
        (SqlValue::Blob(bytes), Element::Bytes(_)) => Some(bytes.clone().into()),
        (SqlValue::Text(text), Element::Tuple(_)) => {
            key_from_json(&serde_json::from_str(text).ok()?, example)
        }
        (SqlValue::Text(text), _) => key_from_json(&text.as_str().into(), example),
        (SqlValue::Integer(integer), _) => key_from_json(&(*integer).into(), example),
        _ => None,
    }
}

fn key_from_json(json: &Json, example: &Element) -> Option<Element> {
    Some(match (json, example) {
        (Json::String(text), Element::String(_)) => text.as_str().into(),
        // SQL shows only larger integers as text.
        (Json::String(text), Element::Integer(_)) => {
            text.parse::<i128>().ok().filter(|number| i64::try_from(*number).is_err())?.into()
        }
        (Json::String(text), Element::Uuid(_)) => Uuid::parse(text)?.into(),
        (Json::Number(number), Element::Integer(_)) => number.as_i64()?.into(),
        (Json::Bool(truth), Element::Bool(_)) => (*truth).into(),
        (Json::Array(items), Element::Tuple(tuple)) if items.len() == tuple.elements().len() => {
            let pairs = items.iter().zip(tuple.elements());
            Element::Tuple(
                pairs.map(|(item, example)| key_from_json(item, example)).collect::<Option<_>>()?,
            )
        }
        _ => return None,
    })
}
