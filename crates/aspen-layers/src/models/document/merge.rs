//! Keeps what a Rust type does not know, or has not changed, when it updates a document.

use std::collections::BTreeMap;

use serde_json::Value;

/// Returns a document as the type would write it after reading it, if it can read it.
type Reread<'a> = dyn Fn(&Value) -> Option<Value> + 'a;

struct KeptValue<'a> {
    /// The JSON Pointer of its object or array in the updated document.
    parent: String,
    /// Its name or index there.
    place: String,
    value: &'a Value,
}

/// Applies the change from `before` to `after`, which are the type's JSON, to what is stored.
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
    fields: &[KeptValue<'_>],
    is_ignored: &dyn Fn(&Value) -> bool,
) {
    let mut merged = document.clone();
    for KeptValue { parent, place, value } in fields {
        match (merged.pointer_mut(parent), place.parse::<usize>()) {
            (Some(Value::Object(object)), _) => {
                drop(object.insert(place.clone(), (*value).clone()))
            }
            (Some(Value::Array(items)), Ok(index)) => items[index] = (*value).clone(),
            _ => {}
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
    unknown: &mut Vec<KeptValue<'a>>,
) {
    let mut visit = |place: String, value: &'a Value, read: Option<(&Value, &Value)>| match read {
        Some((before, _)) if before == value => {}
        Some((before, after)) if before != after || value.is_object() && after.is_object() => {
            let at = format!("{at}/{}", place.replace('~', "~0").replace('/', "~1"));
            collect(value, before, after, &at, unknown);
        }
        // The type may lose something when it reads a value, such as an unknown variant.
        _ => unknown.push(KeptValue { parent: at.to_owned(), place, value }),
    };
    match (stored, before, after) {
        (Value::Object(stored), Value::Object(before), Value::Object(after)) => {
            for (name, value) in stored {
                if before.contains_key(name) == after.contains_key(name) {
                    visit(name.clone(), value, before.get(name).zip(after.get(name)));
                }
            }
        }
        (Value::Array(stored), Value::Array(before), Value::Array(after))
            if stored.len() == before.len() =>
        {
            for (place, source) in origins(before, after).into_iter().enumerate() {
                let Some(source) = source else { continue };
                visit(place.to_string(), &stored[source], Some((&before[source], &after[place])));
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
