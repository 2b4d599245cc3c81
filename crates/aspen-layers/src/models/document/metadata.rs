//! Options and stored metadata of document collections.

use aspen_core::{Key, Value as StoredValue};
use aspen_txn::Transaction;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};

use super::codec::DocumentCodec;
use super::schema::{Dialect, InvalidSchema, Schema};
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
    /// Parsed separately, so that no schema makes the metadata unreadable.
    schema: Option<Box<RawValue>>,
}

/// The metadata of a collection.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Metadata {
    pub(crate) generation: u64,
    pub(crate) options: CollectionOptions,
    dialect: Dialect,
}

impl Metadata {
    /// The metadata of a new collection.
    pub(crate) fn new(options: CollectionOptions) -> Result<Self, DocumentError> {
        let mut metadata = Self {
            generation: 0,
            options: CollectionOptions::default(),
            dialect: Dialect::Standard,
        };
        metadata.change(options)?;
        Ok(metadata)
    }

    /// Begins the next generation. Only the options that change are checked, so a stored schema
    /// keeps its meaning and cannot block other changes.
    pub(crate) fn change(&mut self, options: CollectionOptions) -> Result<(), DocumentError> {
        if options.schema != self.options.schema {
            self.dialect = Dialect::Standard;
            options.schema.as_ref().map(|it| Schema::compile(it, self.dialect)).transpose()?;
        }
        let mut added = options.indexes.iter().filter(|it| !self.options.indexes.contains(it));
        added.try_for_each(DocumentIndex::check_new)?;
        self.options = options;
        self.generation += 1;
        Ok(self.definition()?.validate()?)
    }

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
        let not_json =
            |error: serde_json::Error| DocumentError::NotJson { problem: error.to_string() };
        let schema = schema.map(|mut schema| {
            self.dialect.mark(&mut schema);
            to_raw_value(&schema)
        });
        let (generation, schema) = (self.generation, schema.transpose().map_err(not_json)?);
        let stored = StoredMetadata { format: FORMAT, generation, partitions, indexes, schema };
        let bytes = serde_json::to_vec(&stored).map_err(not_json)?;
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
        // A schema that cannot be parsed is kept as its text, which refuses every write.
        let mut schema =
            schema.map(|raw| serde_json::from_str(raw.get()).unwrap_or_else(|_| raw.get().into()));
        let dialect = schema.as_mut().map_or(Dialect::Standard, Dialect::unmark);
        Ok(Self { generation, options: CollectionOptions { schema, placement, indexes }, dialect })
    }

    /// The compiled schema.
    pub(super) fn schema(&self) -> Result<Option<Schema>, InvalidSchema> {
        let compiled = self.options.schema.as_ref().map(|it| Schema::compile(it, self.dialect));
        compiled.transpose().map_err(InvalidSchema::of_stored)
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
