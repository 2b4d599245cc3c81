//! Keeps what a Rust type does not know, or has not changed, when it updates a document.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::field::is_equal;
use super::shape::count_fields;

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
pub fn with_unknown_fields(
    stored: &Value,
    before: &Value,
    mut after: Value,
    reread: &Reread<'_>,
) -> Value {
    let mut unknown = Vec::new();
    collect(stored, before, &after, "", &mut unknown);
    if !unknown.is_empty() {
        let (meant, wanted) = (after.clone(), reread(&after));
        // A type may read a document differently each time, as one with a set does.
        let stable = wanted.as_ref().filter(|_| reread(&after) == wanted);
        let is_ignored = |merged: &Value| {
            let read = reread(merged);
            read.as_ref().map(count_fields) == wanted.as_ref().map(count_fields)
                && read
                    .as_ref()
                    .zip(stable)
                    .is_none_or(|(read, wanted)| has_change(before, &meant, read, wanted))
        };
        add_ignored(&mut after, &unknown, &is_ignored);
    }
    after
}

/// Returns whether `read` has the change from `before` to `after`, which alone reads as `wanted`.
fn has_change(before: &Value, after: &Value, read: &Value, wanted: &Value) -> bool {
    match after {
        _ if before == after => true,
        Value::Object(fields) => fields
            .iter()
            .all(|(name, after)| has_change(&before[name], after, &read[name], &wanted[name])),
        // Only the number of its items is certain to be the same, as it may be a set.
        Value::Array(_) => read.as_array().map(Vec::len) == wanted.as_array().map(Vec::len),
        _ => is_equal(read, wanted) || is_equal(read, after),
    }
}

/// Replaces the parts of `given` that are not `stored` yet by the form that a model gives them.
pub fn as_meant(given: &Value, stored: Option<&Value>, meant: Option<&Value>) -> Value {
    let Some(meant) = meant.filter(|_| !stored.is_some_and(|stored| is_equal(given, stored)))
    else {
        return given.clone();
    };
    match (given, meant) {
        (Value::Object(fields), Value::Object(_)) => {
            let field = |(name, value): (&String, _)| {
                (name.clone(), as_meant(value, stored.and_then(|it| it.get(name)), meant.get(name)))
            };
            fields.iter().map(field).collect()
        }
        (Value::Array(items), Value::Array(meant)) if items.len() == meant.len() => {
            let stored = stored.and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
            let known = BTreeSet::from_iter(stored.iter().map(Value::to_string));
            let item = |(place, item): (usize, &Value)| {
                let in_place = stored.get(place).filter(|_| stored.len() == items.len());
                as_meant(
                    item,
                    in_place,
                    meant.get(place).filter(|_| !known.contains(&item.to_string())),
                )
            };
            items.iter().enumerate().map(item).collect()
        }
        _ => meant.clone(),
    }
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
