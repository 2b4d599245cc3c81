//! Random documents and patches.

use aspen_layers::document::Patch;
use proptest::collection::vec;
use proptest::prelude::*;
use serde_json::{Map, Value, json};

/// A value of any type, a few levels deep, with the names that patches use.
pub(crate) fn value() -> BoxedStrategy<Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<u64>().prop_map(Value::from),
        any::<f64>()
            .prop_filter("JSON has no such number", |f| f.is_finite())
            .prop_map(Value::from),
        "\\PC{0,8}".prop_map(Value::from),
        "[\\x00-\\x1f\"\\\\]{0,4}".prop_map(Value::from),
    ];
    leaf.prop_recursive(3, 12, 4, |inner| {
        prop_oneof![
            vec(inner.clone(), 0..4).prop_map(Value::from),
            fields(inner).prop_map(Value::Object),
        ]
    })
    .boxed()
}

fn fields(inner: impl Strategy<Value = Value>) -> impl Strategy<Value = Map<String, Value>> {
    let name = prop_oneof![4 => "[abc]", 1 => "\\PC{0,4}"];
    vec((name, inner), 0..4).prop_map(|fields| fields.into_iter().collect())
}

/// A document.
pub(crate) fn document() -> impl Strategy<Value = Value> {
    fields(value()).prop_map(Value::Object)
}

/// A merge patch, or one or two operations of a JSON Patch near the top.
pub(crate) fn patch() -> impl Strategy<Value = Value> {
    let place = prop_oneof!["/[abc]", "/[abc]/[abc]", "/[abc]/0", Just("/a/-".to_owned())];
    let operation =
        (place.clone(), place, value(), 0..6_u8).prop_map(|(path, from, value, kind)| match kind {
            0 => json!({"op": "add", "path": path, "value": value}),
            1 => json!({"op": "remove", "path": path}),
            2 => json!({"op": "replace", "path": path, "value": value}),
            3 => json!({"op": "move", "path": path, "from": from}),
            4 => json!({"op": "copy", "path": path, "from": from}),
            _ => json!({"op": "test", "path": path, "value": value}),
        });
    prop_oneof![document(), vec(operation, 1..3).prop_map(Value::from)]
}

/// The expected value after a patch: a merge patch by the RFC's pseudocode, operations by the
/// library that the product uses, applied all at once.
pub(crate) fn patched(document: &Value, patch: &Value) -> Option<Value> {
    let mut result = document.clone();
    match patch.is_array() {
        false => result = merged(result, patch),
        true => Patch::of(patch.clone()).unwrap().apply(document.clone()).ok().map(|patched| {
            result = patched;
        })?,
    }
    Some(result)
}

/// RFC 7386, section 2.
fn merged(target: Value, patch: &Value) -> Value {
    let Value::Object(patch) = patch else { return patch.clone() };
    let mut fields: Vec<(String, Value)> = match target {
        Value::Object(fields) => fields.into_iter().collect(),
        _ => Vec::new(),
    };
    for (name, value) in patch {
        let old = fields.iter().position(|(found, _)| found == name);
        let old = old.map(|at| fields.remove(at).1);
        if !value.is_null() {
            fields.push((name.clone(), merged(old.unwrap_or_default(), value)));
        }
    }
    Value::Object(fields.into_iter().collect())
}

pub(crate) fn cases(cases: u32) -> ProptestConfig {
    ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(cases) }
}
