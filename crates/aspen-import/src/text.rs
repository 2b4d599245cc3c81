//! Bytes as text, for messages and state files.

pub(crate) use aspen_text::text::{excerpt, hex, parse_hex, shell_word};

/// What is wrong with a line that should be a JSON object, and how to mend it if that is known.
pub(crate) fn json_problem(error: &serde_json::Error, line: &[u8]) -> String {
    let text = error.to_string();
    let place = format!(" at line {} column {}", error.line(), error.column());
    let problem = text.strip_suffix(&place).unwrap_or(&text);
    let hint = match line.trim_ascii() {
        [b'[', ..] => "; for an array, pass --format json or use jq -c '.[]'",
        _ if error.is_eof() => "; if the object is complete, convert the input with jq -c .",
        _ => "",
    };
    match error.column() {
        0 => format!("{problem}{hint}"),
        column if error.line() > 1 => {
            format!("{problem} in column {column} of the object's line {}{hint}", error.line())
        }
        column => format!("{problem} in column {column}{hint}"),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::{Map, Value as Json};

    use super::*;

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
