//! Options and stored metadata of document collections.

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_core::{Key, Value as StoredValue};
use aspen_txn::Transaction;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};

use super::codec::DocumentCodec;
use super::place::Vocabulary;
use super::reading::{DocumentTuples, Reading};
use super::schema::{Dialect, InvalidSchema, Schema};
use super::{DocumentError, DocumentIndex};
use crate::index::{CollectionDefinition, Placement, SUCCESSOR_SUFFIX};
use crate::models::declared::Declared;
use crate::models::document_layout::{FORMAT, FORMAT_WITH_READINGS, metadata_key, placement};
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
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    readings: BTreeMap<String, Reading>,
}

/// The metadata of a collection.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Metadata {
    pub(crate) generation: u64,
    pub(crate) options: CollectionOptions,
    dialect: Dialect,
    /// By the names of the indexes that have one.
    readings: BTreeMap<String, Reading>,
}

/// The indexes with their readings applied, by their names.
pub(super) type TuplesByIndex = BTreeMap<String, Arc<DocumentTuples>>;

impl Metadata {
    /// The metadata of a new collection.
    pub(super) fn new(
        options: CollectionOptions,
        words: Vocabulary<'_>,
    ) -> Result<Self, DocumentError> {
        let (empty, readings) = Default::default();
        let mut metadata =
            Self { generation: 1, options: empty, dialect: Dialect::Standard, readings };
        metadata.change(options, words)?;
        Ok(metadata)
    }

    /// Only the options that change are checked, so a stored schema or index keeps its meaning and
    /// cannot block other changes.
    pub(super) fn change(
        &mut self,
        options: CollectionOptions,
        words: Vocabulary<'_>,
    ) -> Result<(), DocumentError> {
        if options.schema != self.options.schema {
            self.dialect = Dialect::Standard;
            options.schema.as_ref().map(|it| Schema::compile(it, self.dialect)).transpose()?;
        }
        for added in options.indexes.iter().filter(|it| !self.options.indexes.contains(it)) {
            added.check_new()?;
            let earlier = self.reading(added.name.trim_end_matches(SUCCESSOR_SUFFIX));
            self.readings.insert(added.name.clone(), Reading::of(added, words, &earlier)?);
        }
        self.readings.retain(|name, reading| {
            *reading != Reading::default() && options.indexes.iter().any(|it| it.name == *name)
        });
        self.options = options;
        Ok(self.definition(words.declared)?.0.validate()?)
    }

    pub(super) fn reading(&self, index: &str) -> Reading {
        self.readings.get(index).cloned().unwrap_or_default()
    }

    /// Lets a successor become the index that it was built for, unless it is gone.
    pub(super) fn promote(
        &mut self,
        successor: &DocumentIndex,
        index: &DocumentIndex,
    ) -> Result<(), DocumentError> {
        let indexes = &mut self.options.indexes;
        let Some(place) = indexes.iter().position(|it| it == successor) else { return Ok(()) };
        indexes.remove(place);
        let replaced = indexes.iter_mut().find(|it| it.name == index.name);
        *replaced.ok_or_else(|| DocumentError::no_index(&index.name))? = index.clone();
        self.readings.remove(&index.name);
        let reading = self.readings.remove(&successor.name);
        self.readings.extend(reading.map(|reading| (index.name.clone(), reading)));
        Ok(())
    }

    /// Returns whether an index is the same in both.
    pub(super) fn agrees_on(&self, other: &Self, name: &str) -> bool {
        let [own, others] =
            [self, other].map(|it| it.options.indexes.iter().find(|it| it.name == name));
        own == others && self.readings.get(name) == other.readings.get(name)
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
        let readings = self.readings.clone();
        let format = if readings.is_empty() { FORMAT } else { FORMAT_WITH_READINGS };
        let stored = StoredMetadata { format, generation, partitions, indexes, schema, readings };
        let bytes = serde_json::to_vec(&stored).map_err(not_json)?;
        Ok(StoredValue::new(bytes)?)
    }

    fn decode(name: &str, stored: &StoredValue) -> Result<Self, DocumentError> {
        let damaged = |problem: String| {
            DocumentError::corrupt(format!("the metadata of collection {name}"), problem)
        };
        let found: StoredMetadata = serde_json::from_slice(stored.as_bytes())
            .map_err(|error| damaged(error.to_string()))?;
        let StoredMetadata { format, generation, partitions, indexes, schema, readings } = found;
        if format != FORMAT && format != FORMAT_WITH_READINGS {
            return Err(damaged(format!("unsupported format {format}; upgrade this client")));
        }
        let placement = placement(partitions);
        // A schema that cannot be parsed is kept as its text, which refuses every write.
        let mut schema =
            schema.map(|raw| serde_json::from_str(raw.get()).unwrap_or_else(|_| raw.get().into()));
        let dialect = schema.as_mut().map_or(Dialect::Standard, Dialect::unmark);
        Ok(Self {
            generation,
            options: CollectionOptions { schema, placement, indexes },
            dialect,
            readings,
        })
    }

    /// The compiled schema.
    pub(super) fn schema(&self) -> Result<Option<Schema>, InvalidSchema> {
        let compiled = self.options.schema.as_ref().map(|it| Schema::compile(it, self.dialect));
        compiled.transpose().map_err(InvalidSchema::of_stored)
    }

    /// The definition for the index layer.
    pub(super) fn definition(
        &self,
        declared: &Declared,
    ) -> Result<(CollectionDefinition<DocumentCodec>, TuplesByIndex), DocumentError> {
        let definition = CollectionDefinition::new(DocumentCodec).placement(self.options.placement);
        let (mut definition, mut all) = (definition.generation(self.generation), BTreeMap::new());
        for index in &self.options.indexes {
            let is_spoiled = declared.spoiled.contains(&index.name);
            let tuples =
                Arc::new(DocumentTuples::new(index, &self.reading(&index.name), is_spoiled)?);
            definition = definition.index(index.definition(tuples.clone())?);
            all.insert(index.name.clone(), tuples);
        }
        Ok((definition, all))
    }
}

impl Declared {
    pub(super) fn decode(stored: Option<StoredValue>) -> Result<Option<Self>, DocumentError> {
        let declared = stored.map(|stored| serde_json::from_slice(stored.as_bytes())).transpose();
        declared.map_err(|error| DocumentError::corrupt("the list of kinds", error))
    }

    pub(super) fn write(&self, tx: &Transaction, subspace: &Subspace) -> Result<(), DocumentError> {
        let json = serde_json::to_vec(self)
            .map_err(|error| DocumentError::NotJson { problem: error.to_string() })?;
        Ok(tx.set(Self::key(subspace)?, StoredValue::new(json)?)?)
    }
}
