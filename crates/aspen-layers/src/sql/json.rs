//! Converts JSON to SQL values, as SQLite's `->>` does.

use std::collections::BTreeMap;

use aspen_core::SqlValue;
use serde_json::value::RawValue;

/// Returns the top-level fields of an object, or none for other JSON.
pub(super) fn fields(json: &str) -> serde_json::Result<BTreeMap<String, &RawValue>> {
    if json.starts_with('{') { serde_json::from_str(json) } else { Ok(BTreeMap::new()) }
}

/// Returns the names of the top-level fields in the order in which they are written.
pub(super) fn field_names(json: &str) -> impl Iterator<Item = String> {
    let mut fields: Vec<_> = fields(json).unwrap_or_default().into_iter().collect();
    // The values borrow from `json`, so their addresses give the order.
    fields.sort_by_key(|(_, value)| value.get().as_ptr());
    fields.into_iter().map(|(name, _)| name)
}

/// Converts a scalar to its SQL value. Objects and arrays stay JSON text.
pub(super) fn to_sql(json: &str) -> SqlValue {
    let scalar = match json.as_bytes() {
        b"null" => Some(SqlValue::Null),
        b"true" => Some(SqlValue::Integer(1)),
        b"false" => Some(SqlValue::Integer(0)),
        [b'"', ..] => serde_json::from_str(json).map(SqlValue::Text).ok(),
        [b'-' | b'0'..=b'9', ..] => {
            json.parse().map(SqlValue::Integer).or_else(|_| json.parse().map(SqlValue::Real)).ok()
        }
        _ => None,
    };
    scalar.unwrap_or_else(|| json.into())
}
