//! Writes of records together with their index entries.

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_core::{Key, Value, runtime};
use aspen_txn::{Database, Transaction, TransactionError};

use super::buffered_writes::BufferedWrites;
use super::catalog_cache::DecodedCatalog;
use super::collection::{CollectionInner, PREFETCHED_RECORDS_MAX};
use super::entry::display_key;
use super::keys::Keys;
use super::stored_record::{FirstPart, part_keys, split};
use super::unique::{UniqueCheck, read_entries};
use super::{Change, Codec, IndexDefinition, IndexError, Placement, Reader};
use crate::subspace::Subspace;

/// One write in this many updates the record count, on behalf of all of them: the count is an
/// estimate for planning, and a counter that every write changes would cost as much as an index.
pub(crate) const COUNT_SAMPLE: u64 = 64;

/// A write of records in one partition.
pub(crate) struct PartitionWrite<'a, C: Codec> {
    pub(crate) collection: &'a CollectionInner<C>,
    pub(crate) tx: &'a Transaction,
    pub(crate) partition: usize,
}

/// The entries of a record in each index that writes update.
type EntriesByIndex = Vec<BTreeMap<Key, Value>>;

/// A record before and after the changes of a call.
struct ChangedRecord<C: Codec> {
    key: C::Key,
    stored: Key,
    /// The number of further parts that it had.
    parts: u32,
    existed: bool,
    entries_before: EntriesByIndex,
    /// The record after the changes so far.
    after: Option<C::Record>,
}

/// The record before each change, with the change's position in the call.
pub(crate) type PreviousRecords<C> = Vec<(usize, Option<<C as Codec>::Record>)>;

impl<C: Codec> PartitionWrite<'_, C> {
    /// Computes all writes of the changes, and returns the previous records. Every error other than
    /// a transaction limit occurs here, before anything is written.
    pub(crate) async fn prepare(
        &self,
        changes: Vec<(usize, Change<C>)>,
    ) -> Result<(PreviousRecords<C>, PreparedWrite), IndexError> {
        if self.collection.placement == Placement::Global {
            // Every write reads the one catalog, so locking it would make its shard the bottleneck.
            self.tx.avoid_read_locks();
        }
        let (catalog, mut changed_records) = self.read(&changes).await?;
        let mut previous = Vec::with_capacity(changes.len());
        for (at, change) in changes {
            let stored = self.keys().record(change.key())?;
            let changed = changed_records
                .get_mut(&stored)
                .ok_or_else(|| IndexError::corrupt(&stored, "lost"))?;
            previous.push((at, changed.apply(change)?));
        }
        let mut diffs = Vec::new();
        for changed in changed_records.values() {
            let entries_after = match &changed.after {
                Some(record) => self.entries(&catalog, &changed.key, record, true)?,
                None => vec![BTreeMap::new(); catalog.maintained.len()],
            };
            diffs.push(EntryDiff::between(&changed.entries_before, entries_after));
        }
        let mut unique_keys = Vec::new();
        for (at, index) in catalog.maintained.iter().enumerate() {
            if self.collection.indexes[index.definition].unique {
                unique_keys.extend(diffs.iter().flat_map(|of_record| of_record[at].keys()));
            }
        }
        self.guess_entries(&unique_keys, &changed_records);
        let mut found = read_entries(self.tx, unique_keys).await?;
        let mut prepared = PreparedWrite::default();
        for (at, index) in catalog.maintained.iter().enumerate() {
            let definition = &self.collection.indexes[index.definition];
            let of_index = diffs.iter().map(|of_record| &of_record[at]);
            let writes = &mut prepared.entries;
            add_entries(&mut found, definition, &index.entries, of_index, writes)?;
        }
        for changed in changed_records.values() {
            self.write_record(changed, &mut prepared.records)?;
        }
        prepared.records.increments.extend(self.count(changed_records.values())?);
        Ok((previous, prepared))
    }

    fn keys(&self) -> &Keys {
        &self.collection.keys[self.partition]
    }

    /// Reads the catalog and the records to be changed.
    async fn read(
        &self,
        changes: &[(usize, Change<C>)],
    ) -> Result<(Arc<DecodedCatalog>, BTreeMap<Key, ChangedRecord<C>>), IndexError> {
        let mut wanted: BTreeMap<Key, C::Key> = BTreeMap::new();
        for (_, change) in changes {
            wanted.insert(self.keys().record(change.key())?, change.key().clone());
        }
        let mut keys = vec![self.keys().catalog_key()?];
        keys.extend(wanted.keys().cloned());
        self.anticipate(changes, &keys).await?;
        let reader = Reader::from(self.tx);
        let mut values = reader.get_in_batches(&keys).await?.into_iter();
        let catalog = self.catalog(values.next().flatten());
        if catalog.is_err() {
            // The handle may be newer than the transaction.
            self.tx.require_latest(&keys[0]).await?;
        }
        let catalog = catalog?;
        let mut changed_records = BTreeMap::new();
        for ((stored, key), value) in wanted.into_iter().zip(values) {
            let changed = self.read_record(&catalog, key, stored.clone(), value).await?;
            changed_records.insert(stored, changed);
        }
        Ok((catalog, changed_records))
    }

    /// Saves inserts their reads of the catalog and the records, which are `keys`, and of the
    /// unique entries. They guess all of them if they may, and otherwise read them in one request.
    async fn anticipate(
        &self,
        changes: &[(usize, Change<C>)],
        keys: &[Key],
    ) -> Result<(), IndexError> {
        let CollectionInner { catalog_cache, codec, indexes, placement, .. } = self.collection;
        let only_inserts = changes.iter().all(|(_, it)| matches!(it, Change::Insert(..)));
        let Some(last) = catalog_cache.last(self.partition).filter(|_| only_inserts) else {
            return Ok(());
        };
        let values = std::iter::once(Some(last.stored.clone())).chain(std::iter::repeat(None));
        let is_guessed = self.may_commit_in_one_shard(changes.len())
            && self.tx.guess(keys.iter().cloned().zip(values));
        if is_guessed || changes.len() > PREFETCHED_RECORDS_MAX || *placement == Placement::Global {
            return Ok(());
        }
        let mut keys = keys.to_vec();
        for index in last.maintained.iter().filter(|index| indexes[index.definition].unique) {
            for (_, change) in changes {
                let Change::Insert(key, record) = change else { continue };
                let entries =
                    indexes[index.definition].entries_of(codec, &index.entries, key, record);
                keys.extend(entries.unwrap_or_default().into_keys().take(1));
            }
        }
        Ok(self.tx.prefetch(keys).await?)
    }

    fn may_commit_in_one_shard(&self, changes: usize) -> bool {
        self.collection.is_in_one_shard()
            || changes == 1 && self.collection.placement != Placement::Global
    }

    /// Guesses that the unique entries are those of the changed records, and that no others exist.
    fn guess_entries(&self, keys: &[Key], changed: &BTreeMap<Key, ChangedRecord<C>>) {
        if !keys.is_empty() && self.may_commit_in_one_shard(changed.len()) {
            let before = changed.values().flat_map(|record| &record.entries_before).flatten();
            let before: BTreeMap<&Key, &Value> = before.collect();
            self.tx.guess(keys.iter().map(|key| (key.clone(), before.get(key).copied().cloned())));
        }
    }

    fn catalog(&self, stored: Option<Value>) -> Result<Arc<DecodedCatalog>, IndexError> {
        let CollectionInner { catalog_cache, indexes, .. } = self.collection;
        let stored = stored.ok_or_else(|| self.collection.no_collection())?;
        catalog_cache.get_or_decode(self.partition, &stored, self.keys(), indexes)
    }

    /// A record as it is stored, before any change.
    async fn read_record(
        &self,
        catalog: &DecodedCatalog,
        key: C::Key,
        stored: Key,
        value: Option<Value>,
    ) -> Result<ChangedRecord<C>, IndexError> {
        let Some(value) = value else {
            let entries_before = vec![BTreeMap::new(); catalog.maintained.len()];
            return Ok(ChangedRecord {
                key,
                stored,
                parts: 0,
                existed: false,
                entries_before,
                after: None,
            });
        };
        let first_part = FirstPart::decode(&stored, value)?;
        let parts = first_part.parts;
        let bytes = first_part.read(&Reader::from(self.tx), self.keys(), &key).await?;
        let record = self.collection.record_of(&key, bytes)?;
        let entries_before = self.entries(catalog, &key, &record, false)?;
        Ok(ChangedRecord { key, stored, parts, existed: true, entries_before, after: Some(record) })
    }

    fn entries(
        &self,
        catalog: &DecodedCatalog,
        key: &C::Key,
        record: &C::Record,
        is_new: bool,
    ) -> Result<EntriesByIndex, IndexError> {
        let of_index = catalog.maintained.iter().map(|index| {
            let definition = &self.collection.indexes[index.definition];
            definition.entries_with(&self.collection.codec, &index.entries, key, record, is_new)
        });
        of_index.collect()
    }

    fn write_record(
        &self,
        changed: &ChangedRecord<C>,
        writes: &mut BufferedWrites,
    ) -> Result<(), IndexError> {
        let mut parts = 0;
        if let Some(record) = &changed.after {
            let codec = &self.collection.codec;
            let failed = |error| IndexError::Codec { key: display_key(&changed.key), error };
            let (own, rest) = split(&codec.encode(record).map_err(failed)?)?;
            parts = u32::try_from(rest.len()).unwrap_or(u32::MAX);
            writes.sets.push((changed.stored.clone(), own));
            writes.sets.extend(part_keys(self.keys(), &changed.key, parts)?.into_iter().zip(rest));
        } else if changed.existed {
            writes.deletes.push(changed.stored.clone());
        }
        let left = part_keys(self.keys(), &changed.key, changed.parts)?;
        writes.deletes.extend(left.into_iter().skip(parts as usize));
        Ok(())
    }

    /// The change of the sampled record count, if this write updates it.
    fn count<'s>(
        &self,
        changed_records: impl Iterator<Item = &'s ChangedRecord<C>>,
    ) -> Result<Option<(Key, Value)>, IndexError>
    where
        C: 's,
    {
        let delta: i64 = changed_records
            .map(|changed| i64::from(changed.after.is_some()) - i64::from(changed.existed))
            .sum();
        let offset = runtime::random_u64() % COUNT_SAMPLE;
        let samples = (delta.unsigned_abs() + offset) / COUNT_SAMPLE;
        if samples == 0 {
            return Ok(None);
        }
        let counted = i64::try_from(samples * COUNT_SAMPLE).unwrap_or(i64::MAX) * delta.signum();
        Ok(Some((self.keys().count()?, Value::new(counted.to_le_bytes().to_vec())?)))
    }
}

/// Checked changes that only have to be written.
#[derive(Default)]
pub(crate) struct PreparedWrite {
    entries: BufferedWrites,
    records: BufferedWrites,
}

impl PreparedWrite {
    /// Adds the writes to the transaction.
    pub(crate) async fn write(
        self,
        database: &Database,
        tx: &Transaction,
    ) -> Result<(), TransactionError> {
        if runtime::planted("index-outside-transaction") {
            let outside = database.begin();
            self.entries.apply(&outside)?;
            outside.commit().await?;
        } else {
            self.entries.apply(tx)?;
        }
        self.records.apply(tx)
    }
}

/// Checks the changes of one index's entries, and adds them to `writes`.
pub(crate) async fn write_entries<'d, C: Codec>(
    tx: &Transaction,
    definition: &IndexDefinition<C>,
    entries: &Subspace,
    diffs: impl Iterator<Item = &'d EntryDiff> + Clone,
    writes: &mut BufferedWrites,
) -> Result<(), IndexError> {
    let keys = if definition.unique {
        diffs.clone().flat_map(EntryDiff::keys).collect()
    } else {
        Vec::new()
    };
    add_entries(&mut read_entries(tx, keys).await?, definition, entries, diffs, writes)
}

/// Adds the changes of an index's entries to `writes`: first all that are removed, so that records
/// can exchange unique values. `found` holds the stored entries of unique indexes.
fn add_entries<'d, C: Codec>(
    found: &mut BTreeMap<Key, Value>,
    definition: &IndexDefinition<C>,
    entries: &Subspace,
    diffs: impl Iterator<Item = &'d EntryDiff> + Clone,
    writes: &mut BufferedWrites,
) -> Result<(), IndexError> {
    if definition.unique {
        return UniqueCheck::new(definition, entries).check(found, diffs, writes);
    }
    writes.deletes.extend(diffs.clone().flat_map(|it| it.removed.keys().cloned()));
    let added = diffs.flat_map(|it| &it.added);
    writes.sets.extend(added.map(|(key, value)| (key.clone(), value.clone())));
    Ok(())
}

impl<C: Codec> ChangedRecord<C> {
    /// Applies a change; returns the previous record.
    fn apply(&mut self, change: Change<C>) -> Result<Option<C::Record>, IndexError> {
        match change {
            Change::Insert(key, _) if self.after.is_some() => {
                Err(IndexError::Exists { key: display_key(&key) })
            }
            Change::Put(_, record) | Change::Insert(_, record) => Ok(self.after.replace(record)),
            Change::Delete(_) => Ok(self.after.take()),
        }
    }
}

/// The entries of a record that one index loses and gains.
pub(crate) struct EntryDiff {
    pub(crate) removed: BTreeMap<Key, Value>,
    pub(crate) added: BTreeMap<Key, Value>,
}

impl EntryDiff {
    /// The entries of a record that was not in the index.
    pub(crate) fn adding(added: BTreeMap<Key, Value>) -> Self {
        Self { removed: BTreeMap::new(), added }
    }

    fn keys(&self) -> impl Iterator<Item = Key> {
        self.removed.keys().chain(self.added.keys()).cloned()
    }

    fn between(before: &EntriesByIndex, after: EntriesByIndex) -> Vec<Self> {
        before.iter().zip(after).map(|(before, after)| Self::of_index(before, after)).collect()
    }

    fn of_index(before: &BTreeMap<Key, Value>, mut after: BTreeMap<Key, Value>) -> Self {
        let removed = before.iter().filter(|(key, _)| !after.contains_key(*key));
        let removed = removed.map(|(key, value)| (key.clone(), value.clone())).collect();
        after.retain(|key, value| before.get(key) != Some(value));
        Self { removed, added: after }
    }
}
