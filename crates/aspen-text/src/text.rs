//! The conversion of bytes to text and JSON, and back.

use aspen_core::number;
use aspen_core::{Key, KeyValue, LeaseId, Revision};
use data_encoding::{BASE64, HEXLOWER, HEXLOWER_PERMISSIVE};
use serde_json::{Map, Value as Json, json};

use crate::Dialect;

/// The largest number that is shown to people in place of its bytes. Eight bytes that mean
/// something else, as a float or a hash, are nearly always larger.
const SHOWN_MAX: u64 = 1 << 48;

/// Bytes as text: UTF-8 as it is but for control characters, anything else escaped (`\xff`).
pub fn escape(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) if !text.chars().any(char::is_control) => text.to_owned(),
        _ => bytes.escape_ascii().to_string(),
    }
}

/// As [`escape`], cut after `max` characters.
pub fn excerpt(bytes: &[u8], max: usize) -> String {
    let text = escape(&bytes[..bytes.len().min(4 * max + 4)]);
    match text.char_indices().nth(max) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

/// Text for a terminal: line ends and tabs stay, other control characters, which a terminal would
/// obey, and bytes that are not UTF-8 are escaped.
pub fn printable(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                '\n' | '\t' => text.push(c),
                c if c.is_ascii_control() => text.push_str(&format!("\\x{:02x}", u32::from(c))),
                c if c.is_control() => text.extend(c.escape_unicode()),
                c => text.push(c),
            }
        }
        text.push_str(&chunk.invalid().escape_ascii().to_string());
    }
    text
}

/// A binary counter as people read it.
pub fn counter(bytes: &[u8]) -> Option<String> {
    let number = number::counter(bytes).filter(|number| number.unsigned_abs() < SHOWN_MAX)?;
    Some(format!("{number} (number)"))
}

/// A value for people: a counter as its number, anything else as [`escape`] has it.
pub fn value(bytes: &[u8]) -> String {
    counter(bytes).unwrap_or_else(|| escape(bytes))
}

/// As [`value`], cut after `max` characters.
pub fn value_excerpt(bytes: &[u8], max: usize) -> String {
    counter(bytes).unwrap_or_else(|| excerpt(bytes, max))
}

/// The number of a revision; `None` for a reply over several shards, which has no single one.
pub fn revision(revision: Revision) -> Option<u64> {
    (revision != Revision::OF_SEVERAL_SHARDS).then_some(revision.get())
}

/// Quotes a word of a command that the user may paste into a shell.
pub fn shell_word(word: &str) -> String {
    let is_plain =
        word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-./=".contains(&byte));
    if is_plain && !word.is_empty() {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

/// Bytes in hexadecimal.
pub fn hex(bytes: &[u8]) -> String {
    HEXLOWER.encode(bytes)
}

/// Parses hexadecimal digits of either case.
pub fn parse_hex(text: &[u8]) -> Option<Vec<u8>> {
    HEXLOWER_PERMISSIVE.decode(text).ok()
}

/// Adds `name` to a JSON object when the bytes are UTF-8, `name_base64` when they are not.
pub fn insert_bytes(object: &mut Map<String, Json>, name: &str, bytes: &[u8]) {
    match std::str::from_utf8(bytes) {
        Ok(text) => object.insert(name.to_owned(), json!(text)),
        Err(_) => object.insert(format!("{name}_base64"), json!(BASE64.encode(bytes))),
    };
}

/// Adds a lease's id to a JSON object, as a number and as text: many readers of JSON round numbers
/// above 2^53.
pub fn insert_lease(object: &mut Json, lease: LeaseId) {
    object["lease"] = json!(lease.get());
    object["lease_id"] = json!(lease.to_string());
}

/// A key with its value and counters as JSON. The value of a counter is there as a number, too.
pub fn entry_json(entry: &KeyValue) -> Json {
    Dialect::Cli.entry(entry)
}

/// Column names with a number appended to repeated ones, since a JSON object has each name once.
pub fn distinct_names(names: &[impl AsRef<str>]) -> Vec<String> {
    let mut distinct: Vec<String> = Vec::with_capacity(names.len());
    for name in names.iter().map(AsRef::as_ref) {
        let numbered = (2..).map(|number| format!("{name}_{number}"));
        let mut candidates = std::iter::once(name.to_owned()).chain(numbered);
        distinct.extend(candidates.find(|candidate| !distinct.contains(candidate)));
    }
    distinct
}

/// A key alone as JSON.
pub fn key_json(key: &Key) -> Json {
    let mut object = Map::new();
    insert_bytes(&mut object, "key", key.as_bytes());
    Json::Object(object)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use super::*;

    #[test]
    fn only_a_plausible_counter_is_shown_as_a_number() {
        assert_eq!(counter(&0_u64.to_le_bytes()).as_deref(), Some("0 (number)"));
        assert_eq!(counter(&1_u64.to_be_bytes()), None);
        assert_eq!(counter(&1.5_f64.to_le_bytes()), None);
    }

    #[test]
    fn text_stays_and_the_rest_is_escaped() {
        assert_eq!(escape("grün".as_bytes()), "grün");
        assert_eq!(escape(b"a\xff\n"), "a\\xff\\n");
        assert_eq!(escape(b"orders\x001"), "orders\\x001");
        assert_eq!(excerpt("äöü".as_bytes(), 2), "äö…");
        assert_eq!(excerpt(b"ab", 2), "ab");
    }

    #[test]
    fn a_terminal_is_given_no_commands() {
        assert_eq!(printable("größe\n\t1".as_bytes()), "größe\n\t1");
        assert_eq!(printable(b"\x1b[2J\xff\0"), "\\x1b[2J\\xff\\x00");
        assert_eq!(printable("\u{9b}2J".as_bytes()), "\\u{9b}2J");
    }

    #[test]
    fn an_entry_has_its_lease_as_text_and_no_revision_of_several_shards() {
        let entry = KeyValue {
            key: Key::try_from("n").unwrap(),
            value: aspen_core::Value::new(3_u64.to_le_bytes().to_vec()).unwrap(),
            version: 1,
            create_revision: Revision::OF_SEVERAL_SHARDS,
            mod_revision: Revision::new(7),
            lease: Some(LeaseId::new(9_007_199_254_740_993)),
        };
        let shown = entry_json(&entry);
        assert_eq!((&shown["create_revision"], &shown["mod_revision"]), (&Json::Null, &json!(7)));
        assert_eq!(shown["lease_id"], "9007199254740993");
        assert_eq!(shown["number"], 3);
    }

    #[test]
    fn json_names_the_encoding_of_what_is_not_text() {
        let mut object = Map::new();
        insert_bytes(&mut object, "key", b"\xff");
        insert_bytes(&mut object, "value", b"v");
        assert_eq!(Json::Object(object), json!({"key_base64": "/w==", "value": "v"}));
    }
}
