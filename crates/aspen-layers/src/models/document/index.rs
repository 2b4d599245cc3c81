//! Definitions of indexes of document fields.

use aspen_core::InvalidRequest;
use serde::{Deserialize, Serialize};

use super::codec::DocumentCodec;
use super::field::{FieldPath, ID_PATH};
use super::filter::index_filter;
use super::{DocumentError, filter};
use crate::index::IndexDefinition;

/// The definition of an index of documents.
///
/// ```
/// use aspen_layers::document::DocumentIndex;
///
/// let by_login = DocumentIndex::new("by_login").field("login").unique();
/// let by_label = DocumentIndex::new("by_label").field("labels[*]").field("priority");
/// let open = DocumentIndex::new("open").field("created").only(r#"state = "open""#);
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DocumentIndex {
    /// Its name, unique in the collection.
    pub name: String,
    /// The paths of the fields to sort by ([`FieldPath`]). A path with `[*]` produces one entry per
    /// value, and a document with no values there is not indexed. Other paths produce one entry,
    /// with null if the field is missing.
    pub fields: Vec<String>,
    /// Whether no two documents may have the same values. Null never equals null.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unique: bool,
    /// The paths of additional fields to store in the entries. If there are any, a query that
    /// selects only these and [`DocumentIndex::fields`] ([`super::Collection::select`]) reads only
    /// the index, unless one of the sort fields has a `[*]`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub covering: Vec<String>,
    /// Only documents that pass this filter ([`filter`]) are in the index.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub only: Option<String>,
}

impl DocumentIndex {
    /// An index without fields; add at least one.
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into(), ..Self::default() }
    }

    /// Adds a field to sort by.
    pub fn field(mut self, path: impl Into<String>) -> Self {
        self.fields.push(path.into());
        self
    }

    /// Adds a field to the entries, for queries that select it.
    pub fn covering(mut self, path: impl Into<String>) -> Self {
        self.covering.push(path.into());
        self
    }

    /// Makes the index unique: no two documents may have the same values.
    pub fn unique(self) -> Self {
        Self { unique: true, ..self }
    }

    /// Restricts the index to documents that pass a filter. A query uses it only when its own
    /// filter implies this one.
    pub fn only(self, filter: impl Into<String>) -> Self {
        Self { only: Some(filter.into()), ..self }
    }

    /// The paths of all fields that a query can select from the entries.
    fn covered(&self) -> impl Iterator<Item = &String> {
        // The form in which fields are sorted does not distinguish 1 from 1.0, or one array from
        // another, so covered fields are stored again as JSON text.
        let own = self.fields.iter().filter(|path| !self.covering.contains(path));
        self.covering.iter().chain(own.filter(|_| !self.covering.is_empty()))
    }

    /// Checks an index that is not stored yet. Every client maintains the entries, and those of
    /// 0.1 would take any array or object for the one that the filter lists.
    pub(super) fn check_new(&self) -> Result<(), DocumentError> {
        match &self.only {
            Some(only) if filter(only)? != index_filter(only)? => {
                Err(InvalidRequest::new(format!(
                    "the filter of index {:?} lists an array or an object; test its fields instead",
                    self.name
                ))
                .into())
            }
            _ => Ok(()),
        }
    }

    /// The definition for the index layer.
    ///
    /// # Errors
    /// When a path or the filter cannot be parsed.
    pub(crate) fn definition(&self) -> Result<IndexDefinition<DocumentCodec>, DocumentError> {
        let mut definition = IndexDefinition::new(self.name.as_str());
        for path in &self.fields {
            if path == ID_PATH {
                definition = definition.field(ID_PATH);
                continue;
            }
            let path = FieldPath::new(path)?;
            definition = match path.is_each() {
                true => definition.each(path.to_string()),
                false => definition.field(path.to_string()),
            };
        }
        for path in self.covered() {
            definition = definition.covering(super::field::json_path(path)?);
        }
        if let Some(only) = &self.only {
            definition = definition.only(index_filter(only)?);
        }
        Ok(if self.unique { definition.unique() } else { definition })
    }
}
