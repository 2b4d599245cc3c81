//! Definitions of indexes of document fields.

use std::sync::Arc;

use aspen_core::InvalidRequest;
use serde::{Deserialize, Serialize};

use super::codec::DocumentCodec;
use super::field::ID_PATH;
use super::filter::index_filter;
use super::reading::DocumentTuples;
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
    /// The paths of the fields to sort by ([`super::FieldPath`]). A path with `[*]`, or through a
    /// field of kind list, produces one entry per element. Other paths produce one entry, with null
    /// if the field is missing, and refuse a document with an array there.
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
    /// When a covered path cannot be parsed.
    pub(super) fn definition(
        &self,
        tuples: Arc<DocumentTuples>,
    ) -> Result<IndexDefinition<DocumentCodec>, DocumentError> {
        let mut definition = IndexDefinition::new(self.name.as_str()).only(tuples.only.clone());
        for place in &tuples.columns {
            definition = match place {
                None => definition.field(ID_PATH),
                Some(place) if place.path.is_each() => definition.each(place.name()),
                Some(place) => definition.field(place.name()),
            };
        }
        for path in self.covered() {
            definition = definition.covering(super::field::json_path(path)?);
        }
        definition.source = Some(tuples);
        Ok(if self.unique { definition.unique() } else { definition })
    }
}
