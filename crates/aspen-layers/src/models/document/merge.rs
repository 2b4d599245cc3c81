//! Keeps the stored fields that a Rust type does not know when it updates a document.

use std::collections::BTreeMap;

use serde_json::Value;

/// Returns a document as the type would write it after reading it, if it can read it.
type Reread<'a> = dyn Fn(&Value) -> Option<Value> + 'a;

struct UnknownField<'a> {
    /// The JSON Pointer of its object in the updated document.
    object: String,
    name: &'a str,
    value: &'a Value,
}

/// Adds the fields of `stored` that are not in `before` to `after`. Those two are the type's JSON.
pub(super) fn with_unknown_fields(
    stored: &Value,
    before: &Value,
    mut after: Value,
    reread: &Reread<'_>,
) -> Value {
    let mut unknown = Vec::new();
    collect(stored, before, &after, "", &mut unknown);
    if !unknown.is_empty() {
        let fields = reread(&after).as_ref().map(count_fields);
        let is_ignored = |merged: &Value| reread(merged).as_ref().map(count_fields) == fields;
        add_ignored(&mut after, &unknown, &is_ignored);
    }
    after
}

/// Leaves out the fields that the type does read, such as the former name of a renamed one.
fn add_ignored(
    document: &mut Value,
    fields: &[UnknownField<'_>],
    is_ignored: &dyn Fn(&Value) -> bool,
) {
    let mut merged = document.clone();
    for UnknownField { object, name, value } in fields {
        if let Some(Value::Object(object)) = merged.pointer_mut(object) {
            object.insert((*name).to_owned(), (*value).clone());
        }
    }
    if is_ignored(&merged) {
        *document = merged;
    } else if fields.len() > 1 {
        let (first, second) = fields.split_at(fields.len() / 2);
        add_ignored(document, first, is_ignored);
        add_ignored(document, second, is_ignored);
    }
}

fn collect<'a>(
    stored: &'a Value,
    before: &Value,
    after: &Value,
    at: &str,
    unknown: &mut Vec<UnknownField<'a>>,
) {
    match (stored, before, after) {
        _ if stored == before => {}
        (Value::Object(stored), Value::Object(before), Value::Object(after)) => {
            for (name, value) in stored {
                match (before.get(name), after.get(name)) {
                    (None, None) => unknown.push(UnknownField { object: at.into(), name, value }),
                    (Some(before), Some(after)) => {
                        let at = format!("{at}/{}", name.replace('~', "~0").replace('/', "~1"));
                        collect(value, before, after, &at, unknown);
                    }
                    _ => {}
                }
            }
        }
        (Value::Array(stored), Value::Array(before), Value::Array(after))
            if stored.len() == before.len() =>
        {
            for (place, source) in origins(before, after).into_iter().enumerate() {
                let Some(source) = source else { continue };
                let at = format!("{at}/{place}");
                collect(&stored[source], &before[source], &after[place], &at, unknown);
            }
        }
        _ => {}
    }
}

/// Returns the earlier place of each item. An unchanged item may have moved, but a changed one is
/// recognized only if no item has.
fn origins(before: &[Value], after: &[Value]) -> Vec<Option<usize>> {
    let stayed =
        |place: usize| before.get(place).is_some_and(|item| after.get(place) == Some(item));
    let mut places = BTreeMap::<String, Vec<usize>>::new();
    for (place, item) in before.iter().enumerate().rev().filter(|(place, _)| !stayed(*place)) {
        places.entry(item.to_string()).or_default().push(place);
    }
    let origin = |(place, item): (usize, &Value)| match stayed(place) {
        true => Some(place),
        false => places.get_mut(&item.to_string())?.pop(),
    };
    let origins: Vec<_> = after.iter().enumerate().map(origin).collect();
    let has_moved = origins.iter().enumerate().any(|(place, it)| it.is_some_and(|it| it != place));
    if has_moved || before.len() != after.len() {
        return origins;
    }
    (0..after.len()).map(Some).collect()
}

fn count_fields(value: &Value) -> usize {
    match value {
        Value::Object(fields) => fields.len() + fields.values().map(count_fields).sum::<usize>(),
        Value::Array(items) => items.iter().map(count_fields).sum(),
        _ => 0,
    }
}
