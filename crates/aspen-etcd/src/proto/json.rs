//! The JSON form of messages, as etcd's gateway reads and writes it.
//!
//! 64-bit numbers are strings, bytes are base64, enums are names, and defaults are left out. The
//! reader also accepts plain numbers, camel case and unknown fields.

use std::fmt::Write;

use bytes::Bytes;
use data_encoding::{BASE64, BASE64_NOPAD};
use serde_json::{Map, Value};

/// The names of an enum's values, by number.
pub(crate) type Names = &'static [&'static str];

/// A message, or the type of a field.
pub trait Json: Default + PartialEq {
    fn write(&self, out: &mut String);

    fn write_named(&self, out: &mut String, _: Names) {
        self.write(out);
    }

    fn read(value: Value, names: Names) -> Result<Self, String>;
}

pub fn to_json(message: &impl Json) -> String {
    let mut out = String::new();
    message.write(&mut out);
    out
}

/// Parses a message. Empty input is the default message.
pub fn from_json<M: Json>(text: &[u8]) -> Result<M, String> {
    if text.trim_ascii().is_empty() {
        return Ok(M::default());
    }
    M::read(serde_json::from_slice(text).map_err(|error| format!("invalid JSON: {error}"))?, &[])
}

pub(super) struct ObjectWriter<'a>(&'a mut String);

impl<'a> ObjectWriter<'a> {
    pub(super) fn new(out: &'a mut String) -> Self {
        out.push('{');
        Self(out)
    }

    pub(super) fn field<T: Json>(&mut self, name: &str, value: &T, names: Names) {
        if *value != T::default() {
            self.0.extend(["\"", name, "\":"]);
            value.write_named(self.0, names);
            self.0.push(',');
        }
    }

    pub(super) fn finish(self) {
        close(self.0, '}');
    }
}

fn close(out: &mut String, bracket: char) {
    if out.ends_with(',') {
        out.pop();
    }
    out.push(bracket);
}

pub(super) struct ObjectReader(Map<String, Value>);

impl ObjectReader {
    pub(super) fn new(value: Value) -> Result<Self, String> {
        match value {
            Value::Object(fields) => Ok(Self(fields)),
            Value::Null => Ok(Self(Map::new())),
            // Lua encodes an empty table either way.
            Value::Array(items) if items.is_empty() => Ok(Self(Map::new())),
            _ => Err("expected an object".to_owned()),
        }
    }

    pub(super) fn field<T: Json>(&mut self, name: &str, names: Names) -> Result<T, String> {
        match self.0.remove(name).or_else(|| self.0.remove(&camel_case(name))) {
            None | Some(Value::Null) => Ok(T::default()),
            Some(value) => T::read(value, names).map_err(|problem| format!("{name}: {problem}")),
        }
    }
}

fn camel_case(name: &str) -> String {
    let after = std::iter::once(' ').chain(name.chars()).zip(name.chars());
    let letters = after.filter(|(_, letter)| *letter != '_');
    letters.map(|(before, it)| if before == '_' { it.to_ascii_uppercase() } else { it }).collect()
}

fn integer<T: std::str::FromStr>(value: &Value) -> Result<T, String> {
    let parsed = match value {
        Value::String(text) => text.parse().ok(),
        Value::Number(number) => number.to_string().trim_end_matches(".0").parse().ok(),
        _ => None,
    };
    parsed.ok_or_else(|| format!("expected an integer ({})", std::any::type_name::<T>()))
}

macro_rules! integers {
    ($($type:ty: $format:literal),+) => {$(
        impl Json for $type {
            fn write(&self, out: &mut String) {
                let _ = write!(out, $format, self);
            }

            fn read(value: Value, _: Names) -> Result<Self, String> {
                integer(&value)
            }
        }
    )+};
}

integers!(i64: "\"{}\"", u64: "\"{}\"", u32: "{}");

/// An enum.
impl Json for i32 {
    fn write(&self, out: &mut String) {
        let _ = write!(out, "{self}");
    }

    fn write_named(&self, out: &mut String, names: Names) {
        match usize::try_from(*self).ok().and_then(|number| names.get(number)) {
            Some(name) => out.extend(["\"", name, "\""]),
            None => self.write(out),
        }
    }

    fn read(value: Value, names: Names) -> Result<Self, String> {
        let named = (0..).zip(names).find(|(_, name)| value == **name).map(|(number, _)| number);
        let number = named.or_else(|| integer(&value).ok());
        number.ok_or_else(|| format!("expected one of {}", names.join(", ")))
    }
}

impl Json for bool {
    fn write(&self, out: &mut String) {
        let _ = write!(out, "{self}");
    }

    fn read(value: Value, _: Names) -> Result<Self, String> {
        value.as_bool().ok_or_else(|| "expected true or false".to_owned())
    }
}

impl Json for String {
    fn write(&self, out: &mut String) {
        let _ = write!(out, "{}", Value::from(self.as_str()));
    }

    fn read(value: Value, _: Names) -> Result<Self, String> {
        value.as_str().map(str::to_owned).ok_or_else(|| "expected a string".to_owned())
    }
}

impl Json for Bytes {
    fn write(&self, out: &mut String) {
        out.push('"');
        BASE64.encode_append(self, out);
        out.push('"');
    }

    /// Accepts both alphabets, missing padding, and the line breaks that `base64` writes.
    fn read(value: Value, _: Names) -> Result<Self, String> {
        let text = value.as_str().ok_or("expected a base64 string")?;
        let standard = |symbol| match symbol {
            b'\r' | b'\n' => None,
            b'-' => Some(b'+'),
            b'_' => Some(b'/'),
            _ => Some(symbol),
        };
        let symbols = text.trim_end_matches(['=', '\r', '\n']).bytes().filter_map(standard);
        let decoded = BASE64_NOPAD.decode(&symbols.collect::<Vec<_>>());
        decoded.map(Self::from).map_err(|error| format!("invalid base64: {error}"))
    }
}

impl<T: Json> Json for Option<T> {
    fn write(&self, out: &mut String) {
        self.iter().for_each(|message| message.write(out));
    }

    fn read(value: Value, names: Names) -> Result<Self, String> {
        T::read(value, names).map(Some)
    }
}

impl<T: Json> Json for Box<T> {
    fn write(&self, out: &mut String) {
        T::write(self, out);
    }

    fn read(value: Value, names: Names) -> Result<Self, String> {
        T::read(value, names).map(Self::new)
    }
}

impl<T: Json> Json for Vec<T> {
    fn write(&self, out: &mut String) {
        self.write_named(out, &[]);
    }

    fn write_named(&self, out: &mut String, names: Names) {
        out.push('[');
        for item in self {
            item.write_named(out, names);
            out.push(',');
        }
        close(out, ']');
    }

    fn read(value: Value, names: Names) -> Result<Self, String> {
        match value {
            Value::Array(items) => items.into_iter().map(|item| T::read(item, names)).collect(),
            Value::Object(fields) if fields.is_empty() => Ok(Self::new()),
            _ => Err("expected an array".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::proto::{RangeRequest, TxnRequest};

    const TXN: &str = concat!(
        r#"{"compare":[{"result":"LESS","target":"MOD","key":"aw==","mod_revision":"-7"}],"#,
        r#""success":[{"request_txn":{"failure":[{"request_put":{"prev_kv":true}},{}]}}]}"#
    );

    #[test]
    fn the_canonical_form_round_trips() {
        assert_eq!(to_json(&from_json::<TxnRequest>(TXN.as_bytes()).unwrap()), TXN);
    }

    #[test]
    fn other_spellings_are_accepted_and_errors_name_the_field() {
        let text = br#"{"key":"-_8\n","rangeEnd":"AA","limit":10.0,"sort_order":2,"x":[1]}"#;
        let expected = r#"{"key":"+/8=","range_end":"AA==","limit":"10","sort_order":"DESCEND"}"#;
        assert_eq!(to_json(&from_json::<RangeRequest>(text).unwrap()), expected);
        let error = from_json::<TxnRequest>(br#"{"compare":[{"version":1.5}]}"#).unwrap_err();
        assert_eq!(error, "compare: version: expected an integer (i64)");
    }

    proptest! {
        #[test]
        fn damaged_input_is_refused_or_round_trips(at in 0..TXN.len(), byte: u8) {
            let mut text = TXN.as_bytes().to_vec();
            text[at] = byte;
            if let Ok(request) = from_json::<TxnRequest>(&text) {
                prop_assert_eq!(from_json(to_json(&request).as_bytes()), Ok(request));
            }
        }
    }
}
