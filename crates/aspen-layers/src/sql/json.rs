//! Converts JSON to SQL values, as SQLite's `->>` does.

use std::borrow::Cow;
use std::fmt;

use aspen_core::SqlValue;
use serde::Deserialize;
use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

/// A top-level field. Its name is copied only if it has an escape.
pub(super) struct JsonField<'a> {
    pub(super) name: Cow<'a, str>,
    pub(super) json: &'a str,
}

#[derive(Deserialize)]
struct FieldName<'a>(#[serde(borrow)] Cow<'a, str>);

struct FieldsVisitor;

impl<'a> Visitor<'a> for FieldsVisitor {
    type Value = Vec<JsonField<'a>>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut fields = Vec::with_capacity(16);
        while let Some((FieldName(name), value)) = map.next_entry::<_, &RawValue>()? {
            fields.push(JsonField { name, json: value.get() });
        }
        Ok(fields)
    }
}

/// Returns the top-level fields of an object, sorted by name, or none for other JSON. The last of
/// several with one name counts.
pub(super) fn fields(json: &str) -> serde_json::Result<Vec<JsonField<'_>>> {
    if !json.starts_with('{') {
        return Ok(Vec::new());
    }
    let mut deserializer = serde_json::Deserializer::from_str(json);
    let mut fields = deserializer.deserialize_map(FieldsVisitor)?;
    deserializer.end()?;
    fields.sort_by(|one, other| one.name.cmp(&other.name));
    fields.dedup_by(|later, kept| {
        let is_repeated = later.name == kept.name;
        if is_repeated {
            kept.json = later.json;
        }
        is_repeated
    });
    Ok(fields)
}

/// Returns the names of the top-level fields in the order in which they are written.
pub(super) fn field_names(json: &str) -> impl Iterator<Item = String> {
    let mut fields = fields(json).unwrap_or_default();
    // The values borrow from `json`, so their addresses give the order.
    fields.sort_by_key(|field| field.json.as_ptr());
    fields.into_iter().map(|field| field.name.into_owned())
}

/// Converts a scalar to its SQL value. Objects, arrays and integers that SQL lacks stay JSON text.
pub(super) fn to_sql(json: &str) -> SqlValue {
    let scalar = match json.as_bytes() {
        b"null" => Some(SqlValue::Null),
        b"true" => Some(SqlValue::Integer(1)),
        b"false" => Some(SqlValue::Integer(0)),
        [b'"', ..] => serde_json::from_str(json).map(SqlValue::Text).ok(),
        _ if is_large_integer(json) => None,
        [b'-' | b'0'..=b'9', ..] => {
            json.parse().map(SqlValue::Integer).or_else(|_| json.parse().map(SqlValue::Real)).ok()
        }
        _ => None,
    };
    scalar.unwrap_or_else(|| json.into())
}

/// Returns whether a text is an unsigned 64-bit integer that no signed one holds.
pub(super) fn is_large_integer(text: &str) -> bool {
    text.len() > 18 && text.parse::<u64>().is_ok_and(|integer| i64::try_from(integer).is_err())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn fields_are_sorted_and_unescaped_and_the_last_duplicate_counts() {
        let found = fields(r#"{"b":1,"\u0061":[2],"b":3}"#).unwrap();
        let found = Vec::from_iter(found.iter().map(|it| (&*it.name, it.json)));
        assert_eq!(found, [("a", "[2]"), ("b", "3")]);
        assert!(fields("{} 1").is_err_and(|error| error.is_syntax()));
    }
}
