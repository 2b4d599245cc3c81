//! Options and stored metadata of document collections.

use aspen_core::{Key, Value as StoredValue};
use aspen_txn::Transaction;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::codec::DocumentCodec;
use super::schema::Schema;
use super::{DocumentError, DocumentIndex};
use crate::index::{CollectionDefinition, Placement};
use crate::models::document_layout::{FORMAT, metadata_key, placement};
use crate::subspace::Subspace;

/// The options of a collection: schema, placement and indexes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CollectionOptions {
    /// The JSON Schema that every document must satisfy when it is written. `$schema` selects the
    /// draft, 2020-12 by default. The schema may refer to itself and to the published drafts;
    /// nothing is ever fetched. Its patterns cannot use look-around or back-references.
    pub schema: Option<Value>,
    /// The placement of documents and index entries. It cannot be changed after the collection is
    /// created.
    pub placement: Placement,
    /// The indexes.
    pub indexes: Vec<DocumentIndex>,
}

impl CollectionOptions {
    /// Sets the schema.
    pub fn schema(self, schema: Value) -> Self {
        Self { schema: Some(schema), ..self }
    }

    /// Sets the placement.
    pub fn placement(self, placement: Placement) -> Self {
        Self { placement, ..self }
    }

    /// Adds an index.
    pub fn index(mut self, index: DocumentIndex) -> Self {
        self.indexes.push(index);
        self
    }
}

/// The stored form of the metadata: one JSON object.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredMetadata {
    format: u32,
    /// Raised by every change; the index layer rejects writes with an older one.
    generation: u64,
    /// The number of partitions; 0 for global placement.
    partitions: u8,
    indexes: Vec<DocumentIndex>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    schema: Option<Value>,
}

/// The metadata of a collection.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Metadata {
    pub(crate) generation: u64,
    pub(crate) options: CollectionOptions,
}

impl Metadata {
    /// The key of the metadata: in the partition of the collection's prefix, whatever its
    /// placement.
    pub(crate) fn key(subspace: &Subspace) -> Result<Key, DocumentError> {
        Ok(metadata_key(subspace)?)
    }

    /// Reads the metadata.
    pub(crate) async fn read(tx: &Transaction, subspace: &Subspace) -> Result<Self, DocumentError> {
        Self::from_stored(subspace, tx.get(&Self::key(subspace)?).await?)
    }

    pub(crate) fn from_stored(
        subspace: &Subspace,
        stored: Option<StoredValue>,
    ) -> Result<Self, DocumentError> {
        match stored {
            Some(stored) => Self::decode(&subspace.described(), &stored),
            None => Err(DocumentError::NoCollection { name: subspace.described_as_gone() }),
        }
    }

    pub(crate) fn encode(&self) -> Result<StoredValue, DocumentError> {
        let CollectionOptions { schema, placement, indexes } = self.options.clone();
        let partitions = match placement {
            Placement::Global => 0,
            Placement::Local { partitions } => partitions,
        };
        let generation = self.generation;
        let stored = StoredMetadata { format: FORMAT, generation, partitions, indexes, schema };
        let bytes = serde_json::to_vec(&stored)
            .map_err(|error| DocumentError::NotJson { problem: error.to_string() })?;
        Ok(StoredValue::new(bytes)?)
    }

    fn decode(name: &str, stored: &StoredValue) -> Result<Self, DocumentError> {
        let damaged = |problem: String| {
            DocumentError::corrupt(format!("the metadata of collection {name}"), problem)
        };
        let found: StoredMetadata = serde_json::from_slice(stored.as_bytes())
            .map_err(|error| damaged(error.to_string()))?;
        let StoredMetadata { format, generation, partitions, indexes, schema } = found;
        if format != FORMAT {
            return Err(damaged(format!("unsupported format {format}, expected {FORMAT}")));
        }
        let placement = placement(partitions);
        Ok(Self { generation, options: CollectionOptions { schema, placement, indexes } })
    }

    /// The compiled schema.
    pub(crate) fn schema(&self) -> Result<Option<Schema>, DocumentError> {
        self.options.schema.as_ref().map(Schema::compile).transpose()
    }

    /// The definition for the index layer.
    pub(crate) fn definition(&self) -> Result<CollectionDefinition<DocumentCodec>, DocumentError> {
        let CollectionOptions { placement, indexes, .. } = &self.options;
        let definition = CollectionDefinition::new(DocumentCodec::with(indexes)?)
            .placement(*placement)
            .generation(self.generation);
        indexes
            .iter()
            .try_fold(definition, |definition, index| Ok(definition.index(index.definition()?)))
    }
}
