//! Strict parsing of JSON, and the size and depth limits of documents.

use aspen_core::InvalidRequest;
use serde_json::Value;

use super::DocumentError;
use crate::index::COLLECTION_RECORD_BYTES_MAX;
use crate::kind::Decimal;
use crate::number::{check_json_numbers, json_numbers, string_len};

/// The largest document, in bytes of compact JSON.
pub const DOCUMENT_BYTES_MAX: usize = COLLECTION_RECORD_BYTES_MAX;

/// The deepest nesting of objects and arrays. It is below the parser's own limit, so that a
/// document can be embedded in another JSON value.
pub const DOCUMENT_DEPTH_MAX: usize = 100;

/// The type of a value, for messages.
pub(crate) fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "a boolean",
        Value::Number(_) => "a number",
        Value::String(_) => "a string",
        Value::Array(_) => "an array",
        Value::Object(_) => "an object",
    }
}

/// Checks that a value is an object, and not nested too deeply.
pub(crate) fn check(value: &Value) -> Result<(), DocumentError> {
    if !value.is_object() {
        return Err(DocumentError::NotAnObject { found: type_name(value) });
    }
    match depth(value, DOCUMENT_DEPTH_MAX) {
        Some(_) => Ok(()),
        None => Err(DocumentError::TooDeep),
    }
}

/// The nesting depth of a value: 0 for a number, 1 for an object of numbers. `None` when it exceeds
/// `most`; deeper levels are not visited.
pub(crate) fn depth(value: &Value, most: usize) -> Option<usize> {
    let mut deepest: Option<usize> = None;
    let mut visit = |child: &Value| {
        let below = depth(child, most.checked_sub(1)?)?;
        deepest = deepest.max(Some(below));
        Some(())
    };
    match value {
        Value::Array(items) => items.iter().try_for_each(&mut visit)?,
        Value::Object(fields) => fields.values().try_for_each(&mut visit)?,
        _ => return Some(0),
    }
    (most > 0).then(|| deepest.unwrap_or(0) + 1)
}

/// The approximate size of a value as compact JSON, in bytes: an escape counts as one byte.
pub(crate) fn len_bytes(value: &Value) -> usize {
    match value {
        Value::Null | Value::Bool(_) => 5,
        Value::Number(_) => 8,
        Value::String(text) => text.len() + 2,
        Value::Array(items) => 2 + items.iter().map(|item| len_bytes(item) + 1).sum::<usize>(),
        Value::Object(fields) => {
            let fields = fields.iter().map(|(name, value)| name.len() + 4 + len_bytes(value));
            2 + fields.sum::<usize>()
        }
    }
}

/// Parses the JSON text of a document or a patch. Unlike serde_json, it refuses what it would
/// change: a number that would lose digits, or a name that occurs twice in an object.
///
/// # Errors
/// [`DocumentError::NotJson`]; [`DocumentError::IntegerOutOfRange`]; [`DocumentError::Invalid`].
pub fn parse(text: &[u8]) -> Result<Value, DocumentError> {
    let names = count_names(text)?;
    let value = serde_json::from_slice(text)
        .map_err(|error| DocumentError::NotJson { problem: error.to_string() })?;
    if let Some(digits) = integer_out_of_range(text) {
        return Err(DocumentError::IntegerOutOfRange { digits });
    }
    check_numbers(text)?;
    check_digits(text)?;
    let repeated = "a name occurs twice in one object; keep one of the two fields";
    (names == count_fields(&value)).ok_or_else(|| InvalidRequest::new(repeated))?;
    Ok(value)
}

/// Counts the names in a JSON text, and refuses those that serde_json takes for its own.
pub(super) fn count_names(mut text: &[u8]) -> Result<usize, InvalidRequest> {
    let mut count = 0;
    while let Some(start) = text.iter().position(|byte| *byte == b'"') {
        let string;
        (string, text) = text[start..].split_at(string_len(&text[start..]));
        if text.trim_ascii_start().starts_with(b":") {
            count += 1;
            let may_be_reserved = matches!(string, [_, b'$' | b'\\', ..]);
            let name = may_be_reserved.then(|| serde_json::from_slice::<String>(string).ok());
            if let Some(name) = name.flatten().filter(|it| it.starts_with("$serde_json::private::"))
            {
                return Err(InvalidRequest::new(format!(
                    "the name {name:?} is reserved; rename that field"
                )));
            }
        }
    }
    Ok(count)
}

/// Counts the fields at any depth.
pub(super) fn count_fields(value: &Value) -> usize {
    match value {
        Value::Object(fields) => fields.len() + fields.values().map(count_fields).sum::<usize>(),
        Value::Array(items) => items.iter().map(count_fields).sum(),
        _ => 0,
    }
}

/// Refuses a number that a float would change. One with more digits than it needs is the same
/// float.
fn check_digits(text: &[u8]) -> Result<(), InvalidRequest> {
    // A float holds any 15 digits, unless they are very small.
    let may_change = |token: &&[u8]| token.len() > 15 || token.iter().any(u8::is_ascii_alphabetic);
    for token in json_numbers(text).filter(may_change).map(String::from_utf8_lossy) {
        let float = token.parse().unwrap_or_default();
        if token.contains(['.', 'e', 'E'])
            && !Decimal::parse(&token).is_some_and(|it| it.is_print_of(float))
        {
            return Err(InvalidRequest::new(format!(
                "the number {token:.40} would be rounded to {float:?}; write it as a string, and give its field the kind decimal"
            )));
        }
    }
    Ok(())
}

/// Refuses a JSON text with a number that other programs could not parse.
pub(crate) fn check_numbers(text: &[u8]) -> Result<(), DocumentError> {
    check_json_numbers(text).map_err(|problem| DocumentError::NotJson { problem })
}

/// The first integer of a JSON text that fits neither `i64` nor `u64`.
fn integer_out_of_range(text: &[u8]) -> Option<String> {
    let is_integer = |token: &[u8]| token.iter().all(|byte| matches!(byte, b'-' | b'0'..=b'9'));
    let long = json_numbers(text).filter(|token| token.len() > 18 && is_integer(token));
    long.map(String::from_utf8_lossy)
        .find(|digits| digits.parse::<i64>().is_err() && digits.parse::<u64>().is_err())
        .map(|digits| digits.chars().take(40).collect())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn depth_counts_what_is_nested_and_stops() {
        assert_eq!(depth(&json!(1), 0), Some(0));
        assert_eq!(depth(&json!([]), 0), None);
        assert_eq!(depth(&json!({"a": [1], "b": 2}), 2), Some(2));
        assert_eq!(depth(&json!({"a": [1], "b": 2}), 1), None);
        let nested = |levels| (0..levels).fold(json!({}), |inner, _| json!({"a": inner}));
        assert!(check(&nested(DOCUMENT_DEPTH_MAX - 1)).is_ok());
        assert!(matches!(check(&nested(DOCUMENT_DEPTH_MAX)), Err(DocumentError::TooDeep)));
    }

    #[test]
    fn numbers_beyond_a_float_are_refused() {
        assert!(check_numbers(br#"{"1e400": ["\"1e400", true, 1.7e308, 1e-400, -0.0]}"#).is_ok());
        for number in ["1e400", "-1.8E+308", &"9".repeat(309)] {
            let text = format!(r#"{{"a\\": [false, {number}]}}"#);
            let error = check_numbers(text.as_bytes()).unwrap_err();
            assert!(error.to_string().contains("too large for a 64-bit float"), "{error}");
        }
    }

    #[test]
    fn integers_that_would_become_floats_are_refused() {
        let parsed = parse(br#"{"a": 18446744073709551615, "b": -9223372036854775808}"#).unwrap();
        assert_eq!((parsed["a"].as_u64(), parsed["b"].as_i64()), (Some(u64::MAX), Some(i64::MIN)));
        assert!(parse(br#"{"a": "18446744073709551616", "\"99999999999999999999": 1e20}"#).is_ok());
        for text in ["[18446744073709551616]", "{\"a\": -9223372036854775809}"] {
            let error = parse(text.as_bytes()).unwrap_err().to_string();
            assert!(error.contains("8446744073709551616") || error.contains("775809"), "{error}");
        }
        assert!(parse(b"{\"a\":").is_err());
    }
}
