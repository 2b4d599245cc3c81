//! Parser of the filter language.

use std::ops::{Bound, Range};

use serde_json::Value;

use super::field::{self, EXACT_PREFIX, ID_PATH, element, exact_element};
use super::{DocumentError, shape};
use crate::number::string_len;
use crate::query::{self, Interval, Predicate, Test};
use crate::tuple::Element;

/// The longest filter, in bytes.
pub(crate) const FILTER_BYTES_MAX: usize = 4 * 1024;

/// The size in JSON of the parameters, counting each use.
const FILTER_PARAMS_BYTES_MAX: usize = 64 * 1024;

/// The deepest nesting of parentheses and `not`.
const DEPTH_MAX: usize = 32;

/// Parses a filter: tests of fields, combined with `and`, `or`, `not` and parentheses.
///
/// A test is a path ([`super::FieldPath`], or `@id` for the document's id), an operator and a JSON
/// value: `=`, `!=`, `<`, `<=`, `>`, `>=`, `in [1, 2]`, `starts with "x"`, `is null`,
/// `is not null`. A path to or through an array matches if any of its values does; `!=` means `not
/// … =`. A comparison matches only values of the same type. A missing field is null, and so is a
/// `[*]` path with no values. Only `in` takes arrays and objects, which it compares by their
/// contents.
///
/// ```
/// use aspen_layers::document::filter;
///
/// let urgent = filter(r#"state = "open" and (priority >= 3 or labels[*] = "urgent")"#)?;
/// assert!(filter("state = ").is_err());
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
///
/// # Errors
/// [`DocumentError::InvalidFilter`] says what was expected, and where.
pub fn filter(text: &str) -> Result<Predicate, DocumentError> {
    Ok(parse(text, None, Containers::ByContents)?.0)
}

/// Parses a [`filter`] with placeholders for values: `?` takes the next item if `params` is an
/// array, and `:name` a field if it is an object. After `in`, a placeholder stands for the array.
///
/// # Errors
/// As [`filter`], also if a parameter is missing or an array has unused items.
pub fn filter_with(text: &str, params: &Value) -> Result<Predicate, DocumentError> {
    Ok(parse(text, Some(params), Containers::ByContents)?.0)
}

/// Parses the filter of a stored index, with the meaning that its entries were written with.
pub(super) fn index_filter(text: &str) -> Result<Predicate, DocumentError> {
    Ok(parse(text, None, Containers::ByType)?.0)
}

/// Replaces the paths in a filter, and keeps the rest of its text.
pub(super) fn with_paths(
    text: &str,
    replace: &dyn Fn(&str) -> Result<String, DocumentError>,
) -> Result<String, DocumentError> {
    let (_, paths) = parse(text, None, Containers::ByType)?;
    let mut replaced = text.to_owned();
    for path in paths.into_iter().rev() {
        replaced.replace_range(path.clone(), &replace(&text[path])?);
    }
    Ok(replaced)
}

/// How `in` compares arrays and objects.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Containers {
    ByContents,
    /// All arrays are equal, and so are all objects.
    ByType,
}

/// Also returns where the paths are.
fn parse(
    text: &str,
    params: Option<&Value>,
    containers: Containers,
) -> Result<(Predicate, Vec<Range<usize>>), DocumentError> {
    let (rest, paths) = (text, Vec::new());
    let mut parser =
        Parser { text, rest, depth: 0, params, containers, bound: 0, bound_bytes: 0, paths };
    let parsed = match text.len() {
        len if len > FILTER_BYTES_MAX => {
            Err(format!("no more than {FILTER_BYTES_MAX} bytes (FILTER_BYTES_MAX)"))
        }
        _ => parser.complete(),
    };
    let predicate = parsed.map_err(|expected| DocumentError::InvalidFilter {
        offset: text.len() - parser.rest.len(),
        found: parser.rest.chars().take(20).collect(),
        expected,
    })?;
    Ok((predicate, parser.paths))
}

/// A description of what was expected.
type Expected = String;

struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
    depth: usize,
    params: Option<&'a Value>,
    containers: Containers,
    /// The placeholders so far, and the size of their values.
    bound: usize,
    bound_bytes: usize,
    paths: Vec<Range<usize>>,
}

impl<'a> Parser<'a> {
    fn complete(&mut self) -> Result<Predicate, Expected> {
        let predicate = self.disjunction()?;
        self.skip_space();
        let given = self.params.and_then(Value::as_array).map_or(0, Vec::len);
        match self.rest.is_empty() {
            true if self.bound < given => Err(format!("a `?` for each of {given} parameters")),
            true => Ok(predicate),
            false => Err("`and`, `or` or the end".to_owned()),
        }
    }

    fn disjunction(&mut self) -> Result<Predicate, Expected> {
        let mut parts = vec![self.conjunction()?];
        while self.keyword("or") {
            parts.push(self.conjunction()?);
        }
        Ok(single(parts, Predicate::Or))
    }

    fn conjunction(&mut self) -> Result<Predicate, Expected> {
        let mut parts = vec![self.factor()?];
        while self.keyword("and") {
            parts.push(self.factor()?);
        }
        Ok(single(parts, Predicate::And))
    }

    fn factor(&mut self) -> Result<Predicate, Expected> {
        let nested = match () {
            () if self.keyword("not") => true,
            () if self.symbol("(") => false,
            () => return self.test(),
        };
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(format!("no more than {DEPTH_MAX} levels"));
        }
        let predicate = match nested {
            true => !self.factor()?,
            false => self.disjunction()?,
        };
        self.depth -= 1;
        match nested || self.symbol(")") {
            true => Ok(predicate),
            false => Err("`)`".to_owned()),
        }
    }

    fn test(&mut self) -> Result<Predicate, Expected> {
        let path = self.path()?;
        let of = |test| Predicate::Field { path: path.clone(), test };
        // Longer operators come before their prefixes.
        let unbounded = Bound::Unbounded;
        if self.symbol("!=") {
            return Ok(!of(equal(self.scalar()?)));
        } else if self.symbol("<=") {
            let upper = Bound::Included(self.scalar()?);
            return Ok(of(within(unbounded, upper)));
        } else if self.symbol(">=") {
            let lower = Bound::Included(self.scalar()?);
            return Ok(of(within(lower, unbounded)));
        } else if self.symbol("<") {
            let upper = Bound::Excluded(self.scalar()?);
            return Ok(of(within(unbounded, upper)));
        } else if self.symbol(">") {
            let lower = Bound::Excluded(self.scalar()?);
            return Ok(of(within(lower, unbounded)));
        } else if self.symbol("=") {
            return Ok(of(equal(self.scalar()?)));
        } else if self.keyword("in") {
            return self.list(&path);
        } else if self.keyword("starts") {
            return self.prefix().map(|start| of(Test::StartsWith(start)));
        } else if self.keyword("is") {
            let negated = self.keyword("not");
            return match self.keyword("null") {
                true if negated => Ok(!of(equal(Element::Null))),
                true => Ok(of(equal(Element::Null))),
                false => Err("`null` or `not null`".to_owned()),
            };
        }
        Err("=, !=, <, <=, >, >=, `in`, `starts with` or `is`".to_owned())
    }

    fn path(&mut self) -> Result<String, Expected> {
        self.skip_space();
        if let Some(rest) = self.rest.strip_prefix(ID_PATH) {
            self.rest = rest;
            return Ok(ID_PATH.to_owned());
        }
        let (path, rest) =
            field::parse_prefix(self.rest).map_err(|problem| format!("a field ({problem})"))?;
        self.paths.push(self.text.len() - self.rest.len()..self.text.len() - rest.len());
        self.rest = rest;
        Ok(path.to_string())
    }

    fn prefix(&mut self) -> Result<String, Expected> {
        if !self.keyword("with") {
            return Err("`with`".to_owned());
        }
        self.value_as("a string", |value| value.as_str().map(str::to_owned))
    }

    fn scalar(&mut self) -> Result<Element, Expected> {
        self.value_as("a string, a number, true, false or null", |value| {
            (!value.is_array() && !value.is_object()).then(|| element(value))
        })
    }

    fn list(&mut self, path: &str) -> Result<Predicate, Expected> {
        let values = self.value_as("an array", |value| value.as_array().cloned())?;
        let indexed = query::field(path.to_owned()).is_in(values.iter().map(element));
        let has_container = values.iter().any(|value| value.is_array() || value.is_object());
        if !has_container || path == ID_PATH || self.containers == Containers::ByType {
            return Ok(indexed);
        }
        // An index finds all arrays or objects, and the document decides.
        let exact = query::field(format!("{EXACT_PREFIX}{path}"));
        Ok(indexed & exact.is_in(values.iter().map(exact_element)))
    }

    fn parameter(&mut self, params: &Value) -> Result<Value, Expected> {
        let (sign, after) = self.rest.split_at(1);
        let (value, rest) = if sign == "?" {
            (params.get(self.bound), after)
        } else {
            let rest = after.trim_start_matches(|c: char| c.is_alphanumeric() || c == '_');
            (params.get(&after[..after.len() - rest.len()]), rest)
        };
        let value = value.ok_or("a parameter for this placeholder")?;
        self.bound_bytes += value.to_string().len();
        if self.bound_bytes > FILTER_PARAMS_BYTES_MAX {
            return Err(format!(
                "parameters of at most {FILTER_PARAMS_BYTES_MAX} bytes (FILTER_PARAMS_BYTES_MAX)"
            ));
        }
        (self.rest, self.bound) = (rest, self.bound + 1);
        Ok(value.clone())
    }

    /// Parses a value that `convert` accepts. For a parameter, an error points at its placeholder.
    fn value_as<T>(
        &mut self,
        expected: &str,
        convert: impl FnOnce(&Value) -> Option<T>,
    ) -> Result<T, Expected> {
        self.skip_space();
        let start = self.rest;
        convert(&self.value()?).ok_or_else(|| {
            if !start.starts_with(['?', ':']) {
                return format!("{expected} before this");
            }
            self.rest = start;
            format!("{expected} for this placeholder")
        })
    }

    /// Parses a JSON value or a placeholder.
    fn value(&mut self) -> Result<Value, Expected> {
        self.skip_space();
        if let Some(params) = self.params.filter(|_| self.rest.starts_with(['?', ':'])) {
            return self.parameter(params);
        }
        let (text, rest) = self.rest.split_at(value_len(self.rest.as_bytes()));
        let value = shape::parse(text.as_bytes()).map_err(|error| match error {
            DocumentError::NotJson { .. } if self.params.is_some() && text.starts_with('[') => {
                "a value in JSON, or one placeholder for the whole array".to_owned()
            }
            DocumentError::NotJson { .. } => "a value in JSON".to_owned(),
            error => format!("another value ({error})"),
        })?;
        self.rest = rest;
        Ok(value)
    }

    /// Consumes a keyword, in any case, if it is next.
    fn keyword(&mut self, word: &str) -> bool {
        self.skip_space();
        let Some(found) = self.rest.get(..word.len()) else { return false };
        let after = &self.rest[word.len()..];
        let ends =
            !after.starts_with(|c: char| c.is_alphanumeric() || matches!(c, '_' | '-' | '.'));
        let is_next = found.eq_ignore_ascii_case(word) && ends;
        if is_next {
            self.rest = after;
        }
        is_next
    }

    fn symbol(&mut self, symbol: &str) -> bool {
        self.skip_space();
        match self.rest.strip_prefix(symbol) {
            Some(rest) => {
                self.rest = rest;
                true
            }
            None => false,
        }
    }

    fn skip_space(&mut self) {
        self.rest = self.rest.trim_start();
    }
}

/// The length of the JSON value at the start of a text, if there is one.
fn value_len(text: &[u8]) -> usize {
    let (mut at, mut depth) = (0, 0_usize);
    while let Some(byte) = text.get(at) {
        match byte {
            b'"' => at += string_len(&text[at..]),
            b'[' | b'{' => (at, depth) = (at + 1, depth + 1),
            b']' | b'}' => (at, depth) = (at + 1, depth.saturating_sub(1)),
            b')' | b' ' | b'\t' | b'\n' | b'\r' if depth == 0 => return at,
            _ => {
                at += 1;
                continue;
            }
        }
        if depth == 0 && matches!(text.get(at - 1), Some(b'"' | b']' | b'}')) {
            return at.min(text.len());
        }
    }
    at.min(text.len())
}

fn single(mut parts: Vec<Predicate>, of: fn(Vec<Predicate>) -> Predicate) -> Predicate {
    match parts.len() {
        1 => parts.remove(0),
        _ => of(parts),
    }
}

fn equal(element: Element) -> Test {
    Test::In(vec![element])
}

fn within(lower: Bound<Element>, upper: Bound<Element>) -> Test {
    Test::Within(Interval { lower, upper })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;
    use crate::document::FieldPath;

    fn holds(text: &str, document: &Value) -> bool {
        let mut values = |path: &str| {
            let path = FieldPath::new(path)?;
            Ok::<_, DocumentError>(path.values(document).into_iter().map(element).collect())
        };
        filter(text).unwrap().holds(&mut values).unwrap()
    }

    #[test]
    fn tests_are_what_they_say() {
        let document = json!({"n": 7, "s": "abc", "l": ["x", "y"], "o": {"t": true}, "z": null});
        for text in [
            "n = 7",
            "n = 7.0",
            "n != 8",
            "n < 7.5",
            "n <= 7",
            "n > -1",
            "n >= 7",
            "n in [1, 7]",
            r#"s = "abc""#,
            r#"s starts with "ab""#,
            r#"s > "abb""#,
            r#"l[*] = "y""#,
            "o.t = true",
            "z is null",
            "missing is null",
            "n is not null",
            "l is not null",
            "o IS NOT NULL",
            "not n = 8",
            "(n = 8 or n = 7) and o.t = true",
            "n = 8 or n = 7 and o.t = true",
            "not (n = 8 and n = 7)",
            r#"l[*] in ["q", "x"]"#,
            "$.o.t=true",
        ] {
            assert!(holds(text, &document), "{text}");
        }
        for text in [
            "n = 8",
            r#"n = "7""#,
            r#"n < "a""#,
            r#"l = "x""#,
            "l[*] is null",
            "z is not null",
            "o = true",
            r#"n starts with "7""#,
            "n in []",
            "not n = 7",
            "l[*] = 7",
        ] {
            assert!(!holds(text, &document), "{text}");
        }
    }

    #[test]
    fn mistakes_are_told_with_their_place() {
        for (text, expected) in [
            ("", "offset 0: expected a field"),
            ("a", "offset 1: expected =, !="),
            ("a = ", "offset 4: expected a value in JSON"),
            ("a = open", "offset 4: expected a value in JSON, found \"open\""),
            ("a = 1 b = 2", "offset 6: expected `and`, `or` or the end"),
            ("(a = 1", "offset 6: expected `)`"),
            ("a in 7", "expected an array"),
            ("a = {}", "expected a string"),
            ("a is 7", "expected `null` or `not null`"),
            ("a starts with 7", "expected a string"),
            (&"(".repeat(100), "no more than 32 levels"),
            (&"not ".repeat(100), "no more than 32 levels"),
            (&" ".repeat(5_000), "FILTER_BYTES_MAX"),
        ] {
            let error = filter(text).unwrap_err().to_string();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2_000))]

        #[test]
        fn any_text_is_parsed_or_refused(
            text in concat!(
                "([a-z@$]{0,2}|[=<>!()]{1,2}| (and|or|not|in|is|null) ",
                "|[0-9\"\\[\\].,{}ü']){0,12}",
            ),
        ) {
            drop(filter(&text));
        }
    }
}
