//! JSON objects as lists of fields. A map would silently drop a repeated field.

use std::fmt;
use std::marker::PhantomData;

use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};

/// Reads the fields of an object in their order. `expected` describes the object in errors.
pub(crate) fn json_fields<'de, D: Deserializer<'de>, V: Deserialize<'de>>(
    input: D,
    expected: &'static str,
) -> Result<Vec<(String, V)>, D::Error> {
    input.deserialize_map(FieldsVisitor(expected, PhantomData))
}

struct FieldsVisitor<V>(&'static str, PhantomData<V>);

impl<'de, V: Deserialize<'de>> Visitor<'de> for FieldsVisitor<V> {
    type Value = Vec<(String, V)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut fields = Vec::new();
        while let Some(field) = map.next_entry()? {
            fields.push(field);
        }
        Ok(fields)
    }
}
