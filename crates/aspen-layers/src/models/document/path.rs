//! JSONPath queries on single documents.

use std::fmt;

use serde_json::Value;

use super::DocumentError;

/// The longest JSONPath query, in bytes: each of its segments may visit the whole document.
pub(crate) const JSON_PATH_BYTES_MAX: usize = 1024;

/// A JSONPath query (RFC 9535).
///
/// ```
/// use aspen_layers::document::JsonPath;
/// use serde_json::json;
///
/// let titles = JsonPath::new("$.books[?@.price < 10].title")?;
/// let document = json!({"books": [{"title": "A", "price": 8}, {"title": "B", "price": 12}]});
/// assert_eq!(titles.select(&document), [&json!("A")]);
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq)]
pub struct JsonPath {
    text: String,
    parsed: serde_json_path::JsonPath,
}

/// A value that a query found, with its location.
#[derive(Clone, Debug, PartialEq)]
pub struct Located {
    /// The location, as a normalized path (RFC 9535, section 2.7).
    pub path: String,
    /// The value.
    pub value: Value,
}

impl JsonPath {
    /// Parses a query.
    ///
    /// # Errors
    /// [`DocumentError::InvalidPath`] with the position of the error.
    pub fn new(text: impl Into<String>) -> Result<Self, DocumentError> {
        let text = text.into();
        let problem = match serde_json_path::JsonPath::parse(&text) {
            _ if text.len() > JSON_PATH_BYTES_MAX => {
                format!("longer than {JSON_PATH_BYTES_MAX} bytes (JSON_PATH_BYTES_MAX)")
            }
            Ok(parsed) => return Ok(Self { text, parsed }),
            Err(error) => error.to_string(),
        };
        let path = text.chars().take(80).collect();
        Err(DocumentError::InvalidPath { path, problem })
    }

    /// The values that it finds in a document, in the document's order.
    pub fn select<'a>(&self, document: &'a Value) -> Vec<&'a Value> {
        self.parsed.query(document).all()
    }

    /// The values that it finds in a document, with their locations.
    pub fn locate(&self, document: &Value) -> Vec<Located> {
        let found = self.parsed.query_located(document);
        let located = found
            .iter()
            .map(|node| Located { path: node.location().to_string(), value: node.node().clone() });
        located.collect()
    }
}

impl fmt::Display for JsonPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn values_come_with_their_places() {
        let document = json!({"a": [{"b": 1}, {"b": 2}, {}]});
        let found = JsonPath::new("$..b").unwrap().locate(&document);
        let found: Vec<_> = found.iter().map(|at| (at.path.as_str(), &at.value)).collect();
        assert_eq!(found, [("$['a'][0]['b']", &json!(1)), ("$['a'][1]['b']", &json!(2))]);
        assert!(JsonPath::new("$.missing").unwrap().select(&document).is_empty());
    }

    #[test]
    fn mistakes_and_excess_are_told() {
        for text in ["", "a.b", "$[", "$..", &format!("$.{}", "a".repeat(2_000))] {
            let error = JsonPath::new(text).unwrap_err().to_string();
            assert!(error.contains("invalid JSONPath"), "{error}");
        }
    }
}
