//! The variants and names of a tagged enum, which serde does not show to a deserializer.
//!
//! Its errors name the tag, the variants and each missing field, which is enough to build a sample
//! of each variant. A name is one of the enum's if adding it to a sample has an effect.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::Reread;
use super::declared_field::{DeclaredField, reread_document};
use crate::FieldKind;
use crate::models::declared::{Fallback, Missing, UnionClass};

/// The most fields that a sample is given.
const SAMPLE_FIELDS_MAX: usize = 200;

/// No type has a field or a variant of this name.
pub(super) const NO_NAME: &str = "\0";

/// Returns the error with which a type refuses a value.
type Refusal<'a> = &'a dyn Fn(&Value) -> Option<String>;

/// Returns samples of each variant, with `None` for one that has none. A type without a tag has no
/// variants.
pub(super) fn variants(refusal: Refusal<'_>, candidates: &[Value]) -> Vec<Option<Value>> {
    let error = refusal(&json!({})).unwrap_or_default();
    let Some(tag) = missing_field(&error) else { return Vec::new() };
    let Some(error) = refusal(&json!({ tag: NO_NAME })) else {
        // `#[serde(other)]` hides all other variants.
        return vec![Some(json!({ tag: NO_NAME })), None];
    };
    let mut samples = Vec::new();
    for name in listed_variants(Some(error)) {
        let sample = completed(json!({ tag: name }), refusal, candidates);
        let inner = sample.iter().flat_map(|sample| inner_variants(sample, refusal));
        samples.extend(inner.map(|other| completed(other, refusal, candidates)));
        samples.push(sample);
    }
    samples
}

/// Returns a sample with each value of its enum fields, which may be the tags of flattened enums.
fn inner_variants(sample: &Value, refusal: Refusal<'_>) -> Vec<Value> {
    let names = sample.as_object().into_iter().flat_map(|fields| fields.keys().skip(1));
    let of_field = |name: &String| {
        let with = |value: &Value| with_field(sample, "", name, value);
        let listed = listed_variants(with(&NO_NAME.into()).and_then(|it| refusal(&it)));
        Vec::from_iter(listed.iter().filter_map(with))
    };
    let is_possible =
        |it: &Value| refusal(it).is_none_or(|error| !error.starts_with("invalid type"));
    names.flat_map(of_field).filter(is_possible).collect()
}

fn missing_field(error: &str) -> Option<&str> {
    error.strip_prefix("missing field `")?.strip_suffix('`')
}

/// Reads "unknown variant `x`, expected one of `a`, `b`".
fn listed_variants(error: Option<String>) -> Vec<Value> {
    let error = error.filter(|it| it.starts_with("unknown variant `")).unwrap_or_default();
    error.split('`').skip(3).step_by(2).map(Value::from).collect()
}

/// Adds the fields that the type misses, to whichever object makes that error go away.
fn completed(mut sample: Value, refusal: Refusal<'_>, candidates: &[Value]) -> Option<Value> {
    let mut objects = vec![String::new()];
    for _ in 0..SAMPLE_FIELDS_MAX {
        let Some(error) = refusal(&sample) else { return Some(sample) };
        let name = missing_field(&error)?;
        let is_further = |next: &Value| {
            refusal(next).is_none_or(|next| next != error && missing_field(&next).is_some())
        };
        let (object, next) = objects.iter().rev().find_map(|object| {
            sample.pointer(object)?.get(name).is_none().then_some(())?;
            let with = |value: &Value| with_field(&sample, object, name, value);
            let listed = listed_variants(refusal(&with(&NO_NAME.into())?));
            Some((object, listed.iter().chain(candidates).filter_map(with).find(is_further)?))
        })?;
        let added = format!("{object}/{}", escaped(name));
        objects.extend(next.pointer(&added)?.is_object().then_some(added));
        sample = next;
    }
    None
}

/// Returns a name as a step of a JSON Pointer.
pub(super) fn escaped(name: &str) -> String {
    name.replace('~', "~0").replace('/', "~1")
}

fn with_field(sample: &Value, object: &str, name: &str, value: &Value) -> Option<Value> {
    let mut sample = sample.clone();
    sample.pointer_mut(object)?.as_object_mut()?.insert(name.to_owned(), value.clone());
    Some(sample)
}

/// Returns the fixed defaults that follow from an enum's tag, by the names of their fields.
pub(super) fn defaults(
    tag: &str,
    variants: &[Value],
    written: &dyn Fn(&Value) -> Option<Value>,
) -> BTreeMap<String, Fallback> {
    let mut classes = BTreeMap::<String, Vec<UnionClass>>::new();
    for samples in variants.chunk_by(|one, other| one[tag] == other[tag]) {
        let Some(Value::Object(first)) = written(&samples[0]) else { continue };
        let again = Vec::from_iter(samples.iter().map(|it| written(it).unwrap_or_default()));
        for (name, value) in first {
            // A default such as today's date only looks fixed.
            let is_time =
                [FieldKind::Datetime, FieldKind::Date].map(|it| it.form(&value).is_some());
            let is_default = samples.iter().all(|sample| sample.get(&name).is_none());
            let is_fixed = again.iter().all(|it| it[&name] == value) && !is_time.contains(&true);
            if is_default && is_fixed && !value.is_null() {
                classes.entry(name).or_default().push(UnionClass {
                    required: vec![tag.to_owned()],
                    choices: [(tag.to_owned(), vec![samples[0][tag].clone()])].into(),
                    missing: Missing::Value(value),
                });
            }
        }
    }
    let fallback = |classes| Fallback { aliases: Vec::new(), missing: Missing::Classes(classes) };
    classes.into_iter().map(|(name, classes)| (name, fallback(classes))).collect()
}

/// A tagged enum whose variants all have a sample.
#[derive(Clone, Debug)]
pub(super) struct TaggedEnum {
    pub(super) reread: Reread,
    /// If it is set, the documents have only this field.
    pub(super) field: Option<DeclaredField>,
    /// A document for each variant, as the type writes it.
    pub(super) documents: Vec<Value>,
    /// The JSON Pointer of the enum in those documents.
    pub(super) pointer: String,
    pub(super) defaults: BTreeMap<String, Fallback>,
}

impl TaggedEnum {
    /// Returns whether some variant writes or reads a field of this name.
    pub(super) fn has_field(&self, name: &str) -> bool {
        let writes = |document: &Value| document.pointer(&self.pointer)?.get(name).map(drop);
        let reads = |document: &Value| {
            let values = [json!(null), json!(false), json!(0), json!(""), json!([]), json!({})];
            let read = |name, value| {
                let changed = with_field(document, &self.pointer, name, value)?;
                reread_document(self.reread, self.field.as_ref(), &changed)
            };
            values.iter().any(|value| read(name, value) != read(NO_NAME, value))
        };
        self.documents.iter().any(|it| writes(it).is_some()) || self.documents.iter().any(reads)
    }
}
