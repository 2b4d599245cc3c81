//! Bytes as text, for messages and state files.

use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};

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

/// What is wrong with a line that should be a JSON object, and how to mend it if that is known.
pub(crate) fn json_problem(error: &serde_json::Error, line: &[u8]) -> String {
    let text = error.to_string();
    let place = format!(" at line {} column {}", error.line(), error.column());
    let problem = text.strip_suffix(&place).unwrap_or(&text);
    let hint = match line.trim_ascii() {
        [b'[', ..] => "; to convert an array to one element per line, use jq -c '.[]'",
        _ if error.is_eof() => "; each object must be on one line: convert the input with jq -c .",
        _ => "",
    };
    match error.column() {
        0 => format!("{problem}{hint}"),
        column => format!("{problem} in column {column}{hint}"),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::{Map, Value as Json};

    use super::*;

    #[test]
    fn text_stays_and_the_rest_is_escaped() {
        assert_eq!(escape("grün".as_bytes()), "grün");
        assert_eq!(escape(b"a\xff\n"), "a\\xff\\n");
        assert_eq!(escape(b"orders\x001"), "orders\\x001");
        assert_eq!(excerpt("äöü".as_bytes(), 2), "äö…");
        assert_eq!(excerpt(b"ab", 2), "ab");
    }

    #[test]
    fn json_over_several_lines_is_explained() {
        let problem = |line: &str| {
            let error = serde_json::from_str::<Map<String, Json>>(line).unwrap_err();
            json_problem(&error, line.as_bytes())
        };
        assert!(problem("{").ends_with("convert the input with jq -c ."));
        assert!(problem("[{}]").contains("jq -c '.[]'"));
        assert_eq!(problem("{\"a\": x}"), "expected value in column 7");
    }
}
