//! Field paths of documents, and the index form of JSON values.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use serde_json::{Number, Value};

use super::DocumentError;
use super::place::{Arrays, Place};
use crate::models::document_layout::{float_tuple, integer_of, integer_tuple};
use crate::tuple::{Element, Tuple};

/// The path of a document's id, which is not one of its fields.
pub(crate) const ID_PATH: &str = "@id";

/// The longest path, in bytes.
pub(crate) const FIELD_PATH_BYTES_MAX: usize = 256;

/// The path of a field in a document: field names from outermost to innermost, with `[*]` for every
/// element of an array. Examples are `author.name`, `labels[*]`, `lines[*].product` and
/// `['odd name'].x`. A leading `$.` is allowed, as in JSONPath, and is ignored.
///
/// ```
/// use aspen_layers::document::FieldPath;
///
/// let path = FieldPath::new("$.lines[*].product")?;
/// assert_eq!(path.to_string(), "lines[*].product");
/// assert!(path.is_each());
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldPath {
    pub(super) segments: Vec<PathSegment>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum PathSegment {
    Name(String),
    Each,
}

impl FieldPath {
    /// Parses a path.
    ///
    /// # Errors
    /// [`DocumentError::InvalidField`] says what is wrong with it.
    pub fn new(text: &str) -> Result<Self, DocumentError> {
        let invalid = |problem: &str| DocumentError::InvalidField {
            path: text.chars().take(FIELD_PATH_BYTES_MAX).collect(),
            problem: problem.to_owned(),
        };
        if text.len() > FIELD_PATH_BYTES_MAX {
            let problem =
                format!("longer than {FIELD_PATH_BYTES_MAX} bytes (FIELD_PATH_BYTES_MAX)");
            return Err(invalid(&problem));
        }
        match parse_prefix(text) {
            Ok((path, "")) => Ok(path),
            Ok((_, rest)) => Err(invalid(&format!("unexpected {rest:?}"))),
            Err(problem) => Err(invalid(problem)),
        }
    }

    /// Whether a document can have several values at this path.
    pub fn is_each(&self) -> bool {
        self.segments.contains(&PathSegment::Each)
    }

    /// Returns the values at this path, in document order. A name after an array is looked for in
    /// its elements. A missing field is null, unless the path has `[*]`.
    pub fn values<'a>(&self, document: &'a Value) -> Vec<&'a Value> {
        let mut found = vec![document];
        for segment in &self.segments {
            let each = |value: &'a Value| value.as_array().map(Vec::as_slice);
            found = match segment {
                PathSegment::Name(name) => {
                    let objects = found
                        .into_iter()
                        .flat_map(|it| each(it).unwrap_or(std::slice::from_ref(it)));
                    objects.filter_map(|value| value.get(name)).collect()
                }
                PathSegment::Each => found.into_iter().filter_map(each).flatten().collect(),
            };
        }
        match found.is_empty() && !self.is_each() {
            true => vec![&Value::Null],
            false => found,
        }
    }

    /// Returns the values at this path as a single value, which is an array if the path passes one.
    pub fn value(&self, document: &Value) -> Value {
        let place = Place::plain(self.clone());
        let reached = place.reach(0, document, Arrays::Skipped);
        match self.is_each() || reached.passes_array {
            true => self.values(document).into_iter().cloned().collect(),
            false => reached.values.into_iter().next().cloned().unwrap_or_default(),
        }
    }

    /// The name that the path begins with.
    pub(super) fn first_name(&self) -> Option<&str> {
        match self.segments.first()? {
            PathSegment::Name(name) => Some(name),
            PathSegment::Each => None,
        }
    }

    /// Returns the paths of the arrays that it enters with `[*]`.
    pub(super) fn lists(&self) -> impl Iterator<Item = Self> {
        let ends = (1..self.segments.len()).filter(|end| self.segments[*end] == PathSegment::Each);
        ends.map(|end| Self { segments: self.segments[..end].to_vec() })
    }
}

impl Serialize for FieldPath {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for FieldPath {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match parse_prefix(&String::deserialize(deserializer)?) {
            Ok((path, _)) => Ok(path),
            Err(problem) => Err(de::Error::custom(problem)),
        }
    }
}

impl fmt::Display for FieldPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, segment) in self.segments.iter().enumerate() {
            match segment {
                PathSegment::Name(name) if name.chars().all(is_plain) => {
                    write!(f, "{}{name}", if at == 0 { "" } else { "." })?;
                }
                PathSegment::Name(name) => write!(f, "['{name}']")?,
                PathSegment::Each => f.write_str("[*]")?,
            }
        }
        Ok(())
    }
}

/// Whether the character may occur in an unquoted name.
fn is_plain(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '_' | '-')
}

/// Parses a path at the start of a text; returns it and the rest.
pub(crate) fn parse_prefix(text: &str) -> Result<(FieldPath, &str), &'static str> {
    let mut segments = Vec::new();
    let mut rest = text.strip_prefix('$').unwrap_or(text);
    if rest.len() == text.len() && rest.starts_with(is_plain) {
        let (name, after) = plain_name(rest);
        segments.push(PathSegment::Name(name.to_owned()));
        rest = after;
    }
    loop {
        if let Some(after) = rest.strip_prefix("[*]") {
            segments.push(PathSegment::Each);
            rest = after;
        } else if let Some(quoted) = rest.strip_prefix("['") {
            let (name, after) = quoted.split_once("']").ok_or("missing '] after a quoted name")?;
            segments.push(PathSegment::Name(name.to_owned()));
            rest = after;
        } else if let Some(named) = rest.strip_prefix('.') {
            let (name, after) = plain_name(named);
            if name.is_empty() {
                return Err("a name is missing after a dot");
            }
            segments.push(PathSegment::Name(name.to_owned()));
            rest = after;
        } else if rest.starts_with('[') {
            return Err("only [*] and ['name'] are allowed in brackets");
        } else if segments.is_empty() {
            return Err("it names no field");
        } else {
            return Ok((FieldPath { segments }, rest));
        }
    }
}

fn plain_name(text: &str) -> (&str, &str) {
    text.split_at(text.find(|c| !is_plain(c)).unwrap_or(text.len()))
}

/// Converts a value to an element of an index tuple. The sort order is null, arrays (all equal),
/// objects (all equal), strings, numbers (by value, regardless of representation), false, true.
pub fn element(value: &Value) -> Element {
    match value {
        Value::Null => Element::Null,
        Value::Bool(truth) => (*truth).into(),
        Value::Number(number) => Element::Tuple(number_tuple(number)),
        Value::String(text) => text.as_str().into(),
        // JSON has no byte strings, so no other value equals these.
        Value::Array(_) => Element::from(&b"["[..]),
        Value::Object(_) => Element::from(&b"{"[..]),
    }
}

/// Converts a value to an element that equals another only if the values are equal. Unlike
/// [`element`], it tells arrays and objects apart by their contents, but has no useful order.
pub(super) fn exact_element(value: &Value) -> Element {
    if value.is_null() { Element::Null } else { canonical(value).to_string().into() }
}

/// Returns the value with sorted members, and with whole numbers as integers.
fn canonical(value: &Value) -> Value {
    match value {
        Value::Number(number) => integer_of(&number_tuple(number))
            .and_then(Number::from_i128)
            .map_or_else(|| number.as_f64().into(), Value::Number),
        Value::Array(items) => items.iter().map(canonical).collect(),
        Value::Object(members) => {
            let sorted: BTreeMap<_, _> = members.iter().collect();
            sorted.into_iter().map(|(name, value)| (name, canonical(value))).collect()
        }
        other => other.clone(),
    }
}

/// The prefix of a path that stands for the field's [`exact_element`]s. No field path begins with
/// it, so no index has such a column.
pub(super) const EXACT_PREFIX: char = '~';

/// A path in its canonical form.
fn canonical_path(path: &str) -> Result<String, DocumentError> {
    match path {
        ID_PATH => Ok(path.to_owned()),
        path => Ok(FieldPath::new(path)?.to_string()),
    }
}

/// The prefix of a path that stands for the field's JSON text instead of the value that it is
/// compared by. No field path begins with it.
const JSON_PREFIX: char = '=';

/// The name of a field's JSON text in the index layer.
pub(crate) fn json_path(path: &str) -> Result<String, DocumentError> {
    Ok(format!("{JSON_PREFIX}{}", canonical_path(path)?))
}

/// The field path in a name made by [`json_path`].
pub(crate) fn field_of_json_path(name: &str) -> Option<&str> {
    name.strip_prefix(JSON_PREFIX)
}

/// Whether two values are equal as JSON values: numbers by their value, objects in any order.
pub(super) fn is_equal(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Number(one), Value::Number(other)) => number_tuple(one) == number_tuple(other),
        (Value::Array(one), Value::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(a, b)| is_equal(a, b))
        }
        (Value::Object(one), Value::Object(other)) => {
            let is_in_other = |(name, value): (&String, &Value)| {
                other.get(name).is_some_and(|other| is_equal(value, other))
            };
            one.len() == other.len() && one.iter().all(is_in_other)
        }
        _ => one == other,
    }
}

/// Converts a number of any Rust type to the form in which indexes have it.
pub(super) fn normalized_element(element: Element) -> Element {
    let float = match &element {
        Element::Integer(integer) => match i128::try_from(integer) {
            Ok(integer) => return Element::Tuple(integer_tuple(integer)),
            // No document contains so large a number.
            Err(_) => return element,
        },
        Element::Float(float) => f64::from(*float),
        Element::Double(float) => *float,
        _ => return element,
    };
    Element::Tuple(float_tuple(float))
}

/// A number as the largest `f64` that is not above it, and the difference. Such tuples sort by the
/// number's value, even integers beyond 2^53, and 1 equals 1.0.
fn number_tuple(number: &Number) -> Tuple {
    let integer = number.as_i64().map(i128::from).or(number.as_u64().map(i128::from));
    match integer {
        Some(integer) => integer_tuple(integer),
        None => float_tuple(number.as_f64().unwrap_or_default()),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn found(path: &str, document: &Value) -> Value {
        FieldPath::new(path).unwrap().values(document).into_iter().cloned().collect()
    }

    #[test]
    fn paths_lead_to_values() {
        let document = json!({
            "a": {"b": 1, "odd name": 2}, "l": [{"p": 3, "q": [4, 5]}, {"q": 6}, 7],
        });
        assert_eq!(found("a.b", &document), json!([1]));
        assert_eq!(found("$.a['odd name']", &document), json!([2]));
        assert_eq!(found("a.c.d", &document), json!([null]));
        assert_eq!(found("l[*].p", &document), json!([3]));
        assert_eq!(found("l[*].q[*]", &document), json!([4, 5]));
        assert_eq!(found("a[*]", &document), json!([]));
        assert_eq!(found("l", &document), json!([document["l"]]));
    }

    #[test]
    fn paths_have_one_form() {
        for (text, form) in [
            ("$.a.b", "a.b"),
            ("$['a'].b", "a.b"),
            ("a['x y'][*].z", "a['x y'][*].z"),
            ("größe", "größe"),
        ] {
            let path = FieldPath::new(text).unwrap();
            assert_eq!(path.to_string(), form);
            assert_eq!(FieldPath::new(form).unwrap(), path);
        }
        for text in ["", "$", "a.", "a..b", "a[0]", "a['b", "a b", ".", &"a".repeat(257)] {
            let error = FieldPath::new(text).unwrap_err().to_string();
            assert!(error.contains("invalid field path"), "{error}");
        }
    }

    /// Compares numbers exactly by their values.
    fn cmp(one: &Number, other: &Number) -> std::cmp::Ordering {
        let exact =
            |number: &Number| number.as_i64().map(i128::from).or(number.as_u64().map(i128::from));
        match (exact(one), exact(other)) {
            (Some(one), Some(other)) => one.cmp(&other),
            (None, None) => one.as_f64().partial_cmp(&other.as_f64()).unwrap(),
            (Some(integer), None) => against(integer, other.as_f64().unwrap()),
            (None, Some(integer)) => against(integer, one.as_f64().unwrap()).reverse(),
        }
    }

    fn against(integer: i128, float: f64) -> std::cmp::Ordering {
        // The cast saturates far outside the range of JSON integers.
        integer.cmp(&(float.floor() as i128)).then(0.0.partial_cmp(&float.fract().abs()).unwrap())
    }

    fn number() -> impl Strategy<Value = Number> {
        let near = prop_oneof![Just(0_i64), Just(1 << 53), Just(i64::MAX), Just(-(1 << 60))];
        let near = (near, -3..3_i64).prop_map(|(base, offset)| base.wrapping_add(offset));
        prop_oneof![
            near.clone().prop_map(Number::from),
            near.prop_filter_map("finite", |base| Number::from_f64(base as f64)),
            any::<i64>().prop_map(Number::from),
            any::<u64>().prop_map(Number::from),
            any::<f64>().prop_filter_map("finite", Number::from_f64),
            (-1e3..1e3_f64).prop_filter_map("finite", Number::from_f64),
        ]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(5_000))]

        #[test]
        fn numbers_sort_by_their_value(one in number(), other in number()) {
            let [a, b] = [&one, &other].map(|number| element(&Value::Number(number.clone())));
            prop_assert_eq!(a.cmp(&b), cmp(&one, &other));
        }
    }

    #[test]
    fn types_have_an_order() {
        let sorted = [
            json!(null),
            json!([1]),
            json!({}),
            json!(""),
            json!("a"),
            json!(-1.5),
            json!(-1),
            json!(0),
            json!(0.5),
            json!(1e300),
            json!(false),
            json!(true),
        ];
        let elements: Vec<_> = sorted.iter().map(element).collect();
        assert!(elements.is_sorted());
        assert_eq!(element(&json!(1)), element(&json!(1.0)));
        assert_eq!(element(&json!(0)), element(&json!(-0.0)));
        assert_eq!(element(&json!(1)), normalized_element(Element::from(1_u8)));
        assert_eq!(element(&json!(0.5)), normalized_element(Element::from(0.5_f32)));
        assert!(normalized_element(Element::from(i128::MAX)) > element(&json!(u64::MAX)));
    }
}
