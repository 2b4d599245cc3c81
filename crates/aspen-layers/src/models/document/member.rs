//! Parser of one member of a JSON object, which passes over the others without building them.

use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::Value;

/// The member of this name, null if there is none; `None` when the text is no object.
pub(super) fn parse_member(text: &[u8], name: &str) -> Option<Value> {
    let mut parser = serde_json::Deserializer::from_slice(text);
    parser.deserialize_map(MemberVisitor(name)).ok().filter(|_| parser.end().is_ok())
}

struct MemberVisitor<'a>(&'a str);

impl<'de> Visitor<'de> for MemberVisitor<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Value, A::Error> {
        let mut found = Value::Null;
        while let Some(is_it) = members.next_key_seed(NameTest(self.0))? {
            if is_it {
                found = members.next_value()?;
            } else {
                members.next_value::<IgnoredAny>()?;
            }
        }
        Ok(found)
    }
}

struct NameTest<'a>(&'a str);

impl<'de> DeserializeSeed<'de> for NameTest<'_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(self, name: D) -> Result<bool, D::Error> {
        name.deserialize_bytes(self)
    }
}

impl Visitor<'_> for NameTest<'_> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name")
    }

    fn visit_bytes<E>(self, name: &[u8]) -> Result<bool, E> {
        Ok(name == self.0.as_bytes())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;

    #[test]
    fn a_member_is_what_a_parser_of_the_whole_text_finds() {
        let text = br#"{"b":{"a":0},"a":1,"q\"\u00e4":[1.5,{}],"a":"last","":true}"#;
        let whole: Value = serde_json::from_slice(text).unwrap();
        for name in ["a", "b", "q\"ä", "", "missing"] {
            assert_eq!(parse_member(text, name).unwrap(), whole[name], "{name}");
        }
        for broken in [&br#"{"a":1"#[..], br#"{"a":1}x"#, b"[1]"] {
            assert_eq!(parse_member(broken, "a"), None);
        }
    }
}
