//! JSON Schema validation of documents.

use std::fmt;

use jsonschema::{PatternOptions, Validator};
use serde_json::Value;

use super::DocumentError;

/// The largest schema, in bytes of compact JSON: every handle of the collection compiles it.
pub const SCHEMA_BYTES_MAX: usize = 256 * 1024;

/// The maximum number of violations that an error lists. Any others are only counted.
pub const SCHEMA_PROBLEMS_MAX: usize = 8;

/// A violation of the collection's schema at one place of a document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchemaProblem {
    /// The place, as a JSON Pointer (RFC 6901); empty for the document itself.
    pub pointer: String,
    /// What is wrong there.
    pub problem: String,
}

impl fmt::Display for SchemaProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.pointer.as_str() {
            "" => f.write_str(&self.problem),
            pointer => write!(f, "{pointer}: {}", self.problem),
        }
    }
}

/// The error of a document that violates its collection's schema.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the document violates the schema: {}{}", list(.problems), and_more(*.more))]
pub struct SchemaViolation {
    /// The first violations, at most [`SCHEMA_PROBLEMS_MAX`].
    pub problems: Vec<SchemaProblem>,
    /// The number of further violations.
    pub more: usize,
}

fn list(problems: &[SchemaProblem]) -> String {
    problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}

fn and_more(more: usize) -> String {
    if more == 0 { String::new() } else { format!("; and {more} more") }
}

/// A compiled schema.
pub(crate) struct Schema(Validator);

impl Schema {
    /// Compiles a schema of the draft that `$schema` names, 2020-12 by default. Nothing is fetched:
    /// a reference must point into the schema itself or to a published draft. Patterns run in
    /// linear time, so they cannot use look-around or back-references.
    pub(crate) fn compile(schema: &Value) -> Result<Self, DocumentError> {
        let invalid = |pointer, problem| Err(DocumentError::InvalidSchema { pointer, problem });
        let bytes = schema.to_string().len();
        if bytes > SCHEMA_BYTES_MAX {
            let problem = format!(
                "{bytes} bytes exceed the limit of {SCHEMA_BYTES_MAX} bytes (SCHEMA_BYTES_MAX)"
            );
            return invalid(String::new(), problem);
        }
        let options = jsonschema::options().with_pattern_options(PatternOptions::regex());
        match options.build(schema) {
            Ok(validator) => Ok(Self(validator)),
            Err(error) => invalid(error.instance_path().to_string(), error.masked().to_string()),
        }
    }

    /// Checks a document.
    pub(crate) fn check(&self, document: &Value) -> Result<(), SchemaViolation> {
        let mut errors = self.0.iter_errors(document);
        let problems: Vec<_> = errors
            .by_ref()
            .take(SCHEMA_PROBLEMS_MAX)
            .map(|error| SchemaProblem {
                pointer: error.instance_path().to_string(),
                problem: error.masked().to_string(),
            })
            .collect();
        match problems.is_empty() {
            true => Ok(()),
            false => Err(SchemaViolation { problems, more: errors.count() }),
        }
    }
}

impl fmt::Debug for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Schema")
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn violations_name_their_places() {
        let schema = Schema::compile(&json!({
            "type": "object",
            "required": ["title"],
            "properties": {
                "labels": {"type": "array", "items": {"type": "string"}},
                "priority": {"type": "integer", "maximum": 5},
            },
        }))
        .unwrap();
        assert!(schema.check(&json!({"title": "x", "labels": ["a"], "priority": 5})).is_ok());
        let found = schema.check(&json!({"labels": ["a", 7], "priority": 6})).unwrap_err();
        let mut pointers: Vec<_> = found.problems.iter().map(|at| at.pointer.as_str()).collect();
        pointers.sort_unstable();
        assert_eq!(pointers, ["", "/labels/1", "/priority"]);
        let many = json!({"title": "x", "labels": vec![0; 20]});
        let found = schema.check(&many).unwrap_err();
        assert_eq!((found.problems.len(), found.more), (SCHEMA_PROBLEMS_MAX, 12));
        assert!(found.to_string().ends_with("; and 12 more"), "{found}");
    }

    #[test]
    fn stored_patterns_keep_their_meaning() {
        for (pattern, text) in [("^[^])]+$", "a"), ("^[]a]$", "a"), (r"\bcafé\b", "café")] {
            let schema = Schema::compile(&json!({"pattern": pattern})).unwrap();
            assert_eq!(schema.check(&json!(text)), Ok(()), "{pattern}");
        }
    }

    #[test]
    fn a_message_does_not_repeat_the_document() {
        let schema = Schema::compile(&json!({"properties": {"a": {"type": "integer"}}})).unwrap();
        let found = schema.check(&json!({"a": "x".repeat(100_000)})).unwrap_err();
        assert!(found.to_string().len() < 200, "{found}");
    }

    #[test]
    fn what_would_have_to_be_fetched_or_may_take_forever_is_refused() {
        for schema in [
            json!({"$ref": "https://example.com/schema.json"}),
            json!({"$ref": "file:///etc/passwd"}),
            json!({"type": "no such type"}),
            json!({"pattern": "(?<!a)b"}),
            json!({"description": "x".repeat(SCHEMA_BYTES_MAX)}),
            json!(7),
        ] {
            let error = Schema::compile(&schema).unwrap_err();
            assert!(matches!(error, DocumentError::InvalidSchema { .. }), "{schema}: {error}");
        }
    }
}
