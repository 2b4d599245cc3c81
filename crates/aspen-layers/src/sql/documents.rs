//! Reads a document collection for SQL.

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_core::{Key, KeyRange, KeyValue, SqlError, Value};
use serde::Deserialize;
use serde_json::Value as Json;
use serde_json::value::RawValue;

use super::layer_table::{ReadRange, unreadable};
use crate::directory::DirectoryLayer;
use crate::index::{
    COLLECTION_RECORD_BYTES_MAX, Catalog, FirstPart, IndexEntry, IndexState, Keys, decode_count,
    partition_of,
};
use crate::models::declared::{Declared, Fallback, VariantAliases};
use crate::models::document_layout::{
    FORMAT, FORMAT_WITH_READINGS, LAYER, metadata_key, placement,
};
use crate::models::field_list::FieldList;
use crate::subspace::Subspace;
use crate::tuple::Element;
use crate::{FieldKind, Namespace};

/// An index that has exactly one entry for every document in the query's snapshot.
pub(super) struct CompleteIndex {
    pub(super) name: String,
    /// The columns of its leading fields.
    pub(super) columns: Vec<usize>,
    /// The kinds of those columns.
    pub(super) kinds: Vec<Option<FieldKind>>,
    /// Its entries in each partition.
    pub(super) entries: Vec<Subspace>,
    pub(super) field_count: usize,
    pub(super) is_unique: bool,
}

impl CompleteIndex {
    /// Describes the rows themselves as an index without fields.
    pub(super) fn primary(name: &str, entries: Vec<Subspace>) -> Self {
        let (name, columns) = (name.to_owned(), Vec::new());
        Self { name, columns, kinds: Vec::new(), entries, field_count: 0, is_unique: false }
    }
}

pub(super) struct StoredDocuments {
    partitions: Arc<[Keys]>,
    metadata: Json,
    fields_key: Key,
    /// The kinds and fallbacks of the top-level fields, by their names.
    pub(super) declared: Declared,
    /// The paths of all decimals, durations and times.
    pub(super) ordered_by_kind: Vec<String>,
}

impl StoredDocuments {
    pub(super) fn open(
        namespace: &Namespace,
        name: &str,
        read: ReadRange<'_>,
    ) -> Result<Option<Self>, SqlError> {
        let directories = DirectoryLayer::in_namespace(namespace);
        let find = |path| directories.find_blocking(path, |key| get(key, read));
        let mut found = find(name.split('/').map(str::to_owned).collect())?;
        // One segment of a path may itself contain slashes.
        if found.is_none() && name.contains('/') {
            found = find(vec![name.to_owned()])?;
        }
        let Some(directory) = found.filter(|directory| directory.layer() == LAYER) else {
            return Ok(None);
        };
        let Ok(key) = metadata_key(directory.subspace()) else { return Ok(None) };
        // A collection that is being dropped has no metadata.
        let Some(stored) = get(&key, read)? else { return Ok(None) };
        // A schema that cannot be parsed must not block reads.
        let fields: BTreeMap<String, &RawValue> =
            serde_json::from_slice(stored.as_bytes()).map_err(unreadable(&key))?;
        let parse = |raw: &RawValue| serde_json::from_str::<Json>(raw.get()).unwrap_or_default();
        let metadata: Json = fields.into_iter().map(|(name, raw)| (name, parse(raw))).collect();
        let count = metadata["partitions"].as_u64().and_then(|count| count.try_into().ok());
        let count = count
            .filter(|_| [FORMAT, FORMAT_WITH_READINGS].iter().any(|it| metadata["format"] == *it))
            .ok_or("unknown format")
            .map_err(unreadable(&key))?;
        let partitions =
            Keys::of(directory.subspace(), placement(count)).map_err(unreadable(&key))?;
        let fields_key = FieldList::key(directory.subspace()).map_err(unreadable(&key))?;
        let key = Declared::key(directory.subspace()).map_err(unreadable(&key))?;
        let declared = get(&key, read)?.map(|stored| serde_json::from_slice(stored.as_bytes()));
        let mut declared: Declared =
            declared.transpose().map_err(unreadable(&key))?.unwrap_or_default();
        let top_level = |(path, kind): (&String, &FieldKind)| {
            (*kind != FieldKind::List).then_some((top_level_field(path)?.to_owned(), kind.family()))
        };
        let is_plain = |kind| {
            matches!(kind, FieldKind::List | FieldKind::Float32 | FieldKind::Uuid | FieldKind::Date)
        };
        let ordered = declared.kinds.iter().filter(|(_, kind)| !is_plain(**kind));
        let ordered_by_kind = ordered.map(|(path, _)| path.clone()).collect();
        declared.kinds = declared.kinds.iter().filter_map(top_level).collect();
        Ok(Some(Self { partitions, metadata, fields_key, declared, ordered_by_kind }))
    }

    /// Returns the fields that writers have recorded. Clients before 0.1.3 record none.
    pub(super) fn recorded_fields(
        &self,
        read: ReadRange<'_>,
    ) -> Result<Option<FieldList>, SqlError> {
        let list = get(&self.fields_key, read)?.and_then(FieldList::decode);
        Ok(list.filter(|list| !list.names().is_empty()))
    }

    /// Returns the top-level fields that the schema, an index or a model's default names.
    pub(super) fn declared_fields(&self) -> Vec<String> {
        let properties = self.metadata["schema"]["properties"].as_object().into_iter().flatten();
        let indexes = self.metadata["indexes"].as_array().into_iter().flatten();
        let paths = indexes.filter_map(|index| index["fields"].as_array()).flatten();
        let indexed = paths.filter_map(|path| path.as_str()?.split(['.', '[', '@', '$']).next());
        let named = properties.map(|(name, _)| name).chain(self.declared.fallbacks.keys());
        let mut names: Vec<_> = named.map(String::as_str).chain(indexed).collect();
        names.sort_unstable();
        names.into_iter().map(str::to_owned).collect()
    }

    /// Returns the complete indexes whose first field has a column.
    pub(super) fn indexes(
        &self,
        column_of: impl Fn(&str) -> Option<usize>,
        read: ReadRange<'_>,
    ) -> Result<Vec<CompleteIndex>, SqlError> {
        let usable = |index: &Json| {
            let paths = index["fields"].as_array()?.iter().map(Json::as_str);
            let paths: Vec<&str> = paths.collect::<Option<_>>()?;
            let (name, field_count) = (index["name"].as_str()?.to_owned(), paths.len());
            let places = &self.metadata["readings"][&name]["places"];
            let column = |path: &&str| {
                let field = top_level_field(path)?;
                column_of(field).zip(self.agreed_kind(field, places))
            };
            let (columns, kinds): (Vec<_>, _) = paths.iter().map_while(column).unzip();
            let read =
                places.as_object().into_iter().flatten().filter_map(|(_, it)| it["path"].as_str());
            let is_partial = !index["only"].is_null()
                || paths.iter().copied().chain(read).any(|path| path.contains("[*]"));
            (!is_partial && !columns.is_empty()).then_some(CompleteIndex {
                name,
                columns,
                kinds,
                entries: Vec::new(),
                field_count,
                is_unique: index["unique"] == true,
            })
        };
        let defined = self.metadata["indexes"].as_array().into_iter().flatten();
        let mut indexes: Vec<_> = defined.filter_map(usable).collect();
        for keys in self.partitions.iter() {
            let Some(key) = keys.catalog_key().ok().filter(|_| !indexes.is_empty()) else {
                return Ok(Vec::new());
            };
            // A catalog of another generation may give a name to another definition.
            let catalog = Catalog::decode(get(&key, read)?.as_ref()).ok().flatten();
            let catalog = catalog.filter(|found| self.metadata["generation"] == found.generation);
            indexes.retain_mut(|index| {
                let stored = catalog.as_ref().and_then(|catalog| catalog.index(&index.name));
                let readable = stored.filter(|stored| stored.state == IndexState::Readable);
                let entries = readable.and_then(|stored| keys.entries(stored.number).ok());
                entries.map(|entries| index.entries.push(entries)).is_some()
            });
        }
        Ok(indexes)
    }

    /// Returns the kind of a field, unless an index with these places reads it otherwise than SQL.
    fn agreed_kind(&self, field: &str, places: &Json) -> Option<Option<FieldKind>> {
        let mut places = places.as_object().into_iter().flatten();
        let place = places.find(|(path, _)| top_level_field(path) == Some(field));
        let place = place.map_or(&Json::Null, |(_, place)| place);
        let kind = Option::<FieldKind>::deserialize(&place["kind"]).ok()?;
        let fallback = Option::<Fallback>::deserialize(&place["fallbacks"][0][1]).ok()?;
        let aliases = Option::<VariantAliases>::deserialize(&place["variant_aliases"]).ok()?;
        let Declared { kinds, fallbacks, variant_aliases, .. } = &self.declared;
        let agrees = kind.as_ref() == kinds.get(field)
            && fallback.is_none_or(|it| Some(&it) == fallbacks.get(field))
            && aliases.is_none_or(|it| Some(&it) == variant_aliases.get(field));
        agrees.then_some(kind)
    }

    pub(super) fn primary_index(&self) -> CompleteIndex {
        let entries = self.partitions.iter().map(|keys| keys.records.clone()).collect();
        CompleteIndex::primary("@id", entries)
    }

    /// Returns the key of the document that an index entry refers to, and the values of the
    /// entry's fields followed by the id.
    pub(super) fn decode_entry(
        &self,
        index: &CompleteIndex,
        entry: &KeyValue,
    ) -> Option<(Key, Vec<Element>)> {
        let entries = index.entries.iter().find(|entries| entries.contains(&entry.key))?;
        let value = if index.field_count == 0 { &Value::default() } else { &entry.value };
        let IndexEntry::<(String,)> { mut columns, key: (id,), .. } =
            IndexEntry::decode(entries, index.field_count, &entry.key, value).ok()?;
        let key = self.key(&id)?;
        columns.push(id.into());
        Some((key, columns))
    }

    /// Returns the sampled count of documents, which is 0 if there are few.
    pub(super) fn estimated_count(&self, read: ReadRange<'_>) -> Result<u64, SqlError> {
        let keys = self.partitions.iter().filter_map(|keys| keys.count().ok());
        keys.map(|key| Ok(decode_count(get(&key, read)?.as_ref()))).sum()
    }

    pub(super) fn ranges(&self) -> Vec<KeyRange> {
        self.partitions.iter().map(|keys| keys.records.range()).collect()
    }

    pub(super) fn key(&self, id: &str) -> Option<Key> {
        self.partitions[partition_of(&(id,), self.partitions.len()).ok()?].record(&(id,)).ok()
    }

    /// Returns the id and the JSON of a document.
    pub(super) fn decode(
        &self,
        entry: &KeyValue,
        read: ReadRange<'_>,
    ) -> Result<(String, Vec<u8>), SqlError> {
        let key = &entry.key;
        let keys = self.partitions.iter().find(|keys| keys.records.contains(key));
        let keys = keys.ok_or("it is outside the collection").map_err(unreadable(key))?;
        let id: (String,) = keys.records.unpack(key).map_err(unreadable(key))?;
        let first = FirstPart::decode(key, entry.value.clone()).map_err(unreadable(key))?;
        let mut json = first.bytes.to_vec();
        for number in 1..=first.parts {
            let part = get(&keys.part(&id, number).map_err(unreadable(key))?, read)?;
            let part = part.filter(|_| json.len() < COLLECTION_RECORD_BYTES_MAX);
            json.extend(part.ok_or("its parts are damaged").map_err(unreadable(key))?.as_bytes());
        }
        Ok((id.0, json))
    }
}

/// Returns the name in a valid field path that has only one.
fn top_level_field(path: &str) -> Option<&str> {
    let path = path.strip_prefix('$').unwrap_or(path);
    if let Some(quoted) = path.strip_prefix("['") {
        return quoted.split_once("']").filter(|(_, rest)| rest.is_empty()).map(|(name, _)| name);
    }
    Some(path.strip_prefix('.').unwrap_or(path)).filter(|name| !name.contains(['.', '[', '@']))
}

fn get(key: &Key, read: ReadRange<'_>) -> Result<Option<Value>, SqlError> {
    Ok(read(KeyRange::single(key), 1)?.pop().map(|entry| entry.value))
}
