//! The two readings of a stored schema.

use std::borrow::Cow;
use std::collections::BTreeSet;

use serde_json::{Map, Value};

/// The keyword that marks a stored schema as [`Dialect::Standard`]. It is inside the schema
/// because clients of 0.1 refuse unknown fields of the metadata. They ignore the keyword, keep it
/// when they change an index, and drop it when they replace the schema.
const MARK: &str = "x-aspen-dialect";

/// How a schema is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::models::document) enum Dialect {
    /// As 0.1 read it. `\b` knows all of Unicode's letters, a `]` at the start of a character
    /// class is literal, an empty reference is ignored, and references may form a cycle.
    Legacy,
    /// As the specification says. What it leaves undefined is refused.
    Standard,
}

impl Dialect {
    /// Removes the mark from a stored schema, and returns the schema's dialect.
    pub(in crate::models::document) fn unmark(schema: &mut Value) -> Self {
        let mark = schema.as_object_mut().and_then(|keywords| keywords.shift_remove(MARK));
        if mark.is_some() { Self::Standard } else { Self::Legacy }
    }

    /// Marks a schema for storage, if the other dialect could read it differently.
    pub(in crate::models::document) fn mark(self, schema: &mut Value) {
        let text = schema.to_string();
        let may_differ = [r"\\b", r"\\B", r#"ef":"""#].iter().any(|part| text.contains(part));
        if let (Self::Standard, true, Value::Object(keywords)) = (self, may_differ, schema) {
            keywords.insert(MARK.to_owned(), 2.into());
        }
    }

    /// Returns whether a keyword is a reference that this dialect ignores.
    pub(super) fn ignores(self, keyword: &str, value: &Value) -> bool {
        self == Self::Legacy && matches!(keyword, "$ref" | "$dynamicRef") && value == ""
    }

    /// Returns a standard schema with the same meaning, apart from the keyword `pattern`.
    /// `subschemas` has the addresses of the objects that are schemas rather than data.
    pub(super) fn rewrite(self, value: &Value, subschemas: &BTreeSet<*const Value>) -> Value {
        let rewrite = |value| self.rewrite(value, subschemas);
        match value {
            _ if self == Self::Standard => value.clone(),
            Value::Array(items) => items.iter().map(rewrite).collect(),
            Value::Object(members) => {
                let mut copy: Map<_, _> =
                    members.iter().map(|(name, value)| (name.clone(), rewrite(value))).collect();
                if subschemas.contains(&std::ptr::from_ref(value)) {
                    copy.retain(|keyword, value| !self.ignores(keyword, value));
                    if let Some(Value::Object(properties)) = copy.get_mut("patternProperties") {
                        let old = std::mem::take(properties).into_iter();
                        properties.extend(old.map(|(name, schema)| (name_pattern(&name), schema)));
                    }
                }
                copy.into()
            }
            other => other.clone(),
        }
    }
}

/// Rewrites a legacy pattern of `patternProperties`. `\<` and `\>` are the engine's word edges.
fn name_pattern(pattern: &str) -> String {
    let escaped = escape_literal_brackets(pattern);
    let parts = escaped.split(r"\\").map(|part| part.replace(r"\b", r"(?:\<|\>)"));
    let rewritten = parts.collect::<Vec<_>>().join(r"\\");
    if escaped.contains(r"\b{") { escaped.into_owned() } else { rewritten }
}

/// Escapes each `]` at the start of a character class, if the pattern is valid with that reading.
/// In the specification, such a `]` closes an empty class.
pub(super) fn escape_literal_brackets(pattern: &str) -> Cow<'_, str> {
    let (mut escaped, mut found) = (String::new(), false);
    // The number of characters in the open class, and whether a `^` has negated it.
    let mut class: Option<(usize, bool)> = None;
    let mut characters = pattern.chars();
    while let Some(character) = characters.next() {
        let is_literal = matches!((character, class), ('[', Some(_)) | (']', Some((0, _))));
        found |= is_literal && character == ']';
        escaped.extend(is_literal.then_some('\\').into_iter().chain([character]));
        if character == '\\' {
            escaped.extend(characters.next());
        }
        class = match (character, class) {
            ('[', None) => Some((0, false)),
            ('^', Some((0, false))) => Some((0, true)),
            (']', Some((1.., _))) | (_, None) => None,
            (_, Some((len, is_negated))) => Some((len + 1, is_negated)),
        };
    }
    // Without the inner `[` escaped, `[^]*x[a]` is an unclosed class, which 0.1 refused.
    let is_valid =
        || regex_syntax::ast::parse::Parser::new().parse(&engine_reading(pattern)).is_ok();
    if found && class.is_none() && is_valid() { escaped.into() } else { pattern.into() }
}

/// Returns the text that 0.1 gave the engine. It escaped `[` only before a class's first `]`.
fn engine_reading(pattern: &str) -> String {
    let (mut text, mut is_in_class) = (String::new(), false);
    let mut characters = pattern.chars();
    while let Some(character) = characters.next() {
        if character == '[' && is_in_class {
            text.push('\\');
        }
        text.push(character);
        match character {
            '\\' => text.extend(characters.next()),
            '[' | ']' => is_in_class = character == '[',
            _ => {}
        }
    }
    text
}
