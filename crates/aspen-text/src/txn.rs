//! Transactions described in a file, as a script of lines or as JSON.

mod atomic;
pub mod json;
pub mod numbers;
mod operator;
mod run;
mod script;
mod words;

use aspen_core::Transaction;

pub use self::run::{RunError, write};
use crate::fields::InputError;

/// Both formats, as `--help` shows them.
pub const HELP: &str = r#"The file is a script, or JSON if it starts with {. Either lists the compares, the operations
to run if all of them hold, and those to run otherwise.

Script: three sections separated by empty lines; trailing sections are optional. Start with an empty
line to omit the compares. A line `then:` or `else:` also starts a section.
  # This is a comment.
  value("stock") = "5"
  mod("order/1") = 0

  put stock 4
  put order/1 "two words\n" --ttl 60m

  get stock
compares: value("k") = "v"; version, create, mod or lease("k") = NUMBER (0: absent, none); also !=,
  < and >.
operations: put KEY VALUE [--lease ID | --ttl TIME | --expires-at 2030-01-31T12:00:00Z],
  del or get KEY | FROM TO | --prefix P | --from K, get … --limit N,
  add, max, min KEY NUMBER: signed 64-bit integers, stored as decimal text unless they are binary,
  bit_and, bit_or, bit_xor, byte_max, byte_min, append, compare_and_clear KEY VALUE.
Put words with spaces or quotes in "…", with the escapes \n, \t, \r, \0, \\, \", \' and \xHH.

JSON: one object; every part is optional:
  {
    "compare": [ {"key": "k", "target": "value", "op": "=", "value": "v"} ],
    "then":    [ {"put": {"key": "k", "value": "w"}} ],
    "else":    [ {"get": {"key": "k"}} ]
  }
compare: target is value (a string), version, create_revision, mod_revision (numbers; 0 when absent)
  or lease (its id, or null for none); the default is value. op: =, !=, <, >; the default is =.
then, else: put {key, value} with an optional lease (a number or text), ttl_ms or expires_at,
  delete {key}, delete_range {prefix} or {from, to}, get {key}, scan {prefix} or {from, to} with an
  optional limit, and the script's other operations with {key, value}, or {key, number} for add,
  max and min.
Bytes that are not UTF-8: write "key_base64" or "value_base64" instead of "key" or "value"."#;

/// Parses a description of either format, with or without the mark that some editors put first.
pub fn parse(text: &[u8]) -> Result<Transaction, InputError> {
    let text = without_mark(text);
    if is_json(text) { json::parse(text) } else { script::parse(text) }
}

fn without_mark(text: &[u8]) -> &[u8] {
    text.strip_prefix(b"\xef\xbb\xbf").unwrap_or(text)
}

fn is_json(text: &[u8]) -> bool {
    matches!(text.trim_ascii_start().first(), Some(b'{' | b'['))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use super::*;

    #[test]
    fn the_documented_examples_parse() {
        let part = |from: &str, to: &str| {
            let start = HELP.find(from).unwrap();
            let end = start + HELP[start..].find(to).unwrap();
            let lines = HELP[start..end].lines();
            lines.map(str::trim_start).collect::<Vec<_>>().join("\n")
        };
        for text in [part("{\n", "\ncompare:"), part("# This is", "\ncompares:")] {
            let transaction = parse(text.as_bytes()).unwrap();
            assert!(!transaction.compares.is_empty(), "{text}");
            assert!(!transaction.success.is_empty(), "{text}");
            assert_eq!(transaction.failure.len(), 1, "{text}");
        }
    }

    #[test]
    fn both_formats_say_the_same() {
        let json = br#" {
            "compare": [{"key": "a", "target": "version", "op": ">", "value": 1}],
            "then": [
                {"put": {"key": "a", "value": "v", "lease": 7}},
                {"put": {"key": "a", "value": "v", "ttl_ms": 2000}},
                {"add": {"key": "n", "number": -2}}, {"max": {"key": "n", "number": 9}},
                {"append": {"key": "a", "value_base64": "/w=="}},
                {"delete_range": {"prefix": "p"}}, {"scan": {"from": "a", "to": "b", "limit": 5}}
            ],
            "else": [{"delete": {"key": "a"}}, {"get": {"key": "a"}}]
        }"#;
        let script = br#"version(a) > 1

            put a v --lease 7
            put a v --ttl 2s
            add n -2
            max n 9
            append a "\xff"
            del --prefix p
            get a b --limit=5

            del a
            get a"#;
        let (json, script) = (parse(json).unwrap(), parse(script).unwrap());
        assert_eq!(json, script);
        assert_eq!((json.success.len(), json.failure.len()), (7, 2));
        for marked in ["\u{feff}\nput a 1", "\u{feff}{\"then\": [{\"get\": {\"key\": \"a\"}}]}"] {
            assert_eq!(parse(marked.as_bytes()).unwrap().success.len(), 1);
        }
    }
}
