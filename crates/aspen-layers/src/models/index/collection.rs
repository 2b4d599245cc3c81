//! The handle of an indexed collection: opening, reading and changing records.

use std::sync::Arc;

use aspen_core::{GatherRequest, GatherScan, Key, KeyRange, Value};
use aspen_txn::{Database, Snapshot, Transaction};

use super::catalog::{Catalog, StoredIndex};
use super::catalog_cache::CatalogCache;
use super::entry::display_key;
use super::guessing::SeenMetadata;
use super::keys::{Keys, partition_of, range_of};
use super::opening::{Intent, Opening};
use super::statistics_cache::StatisticsCache;
use super::stored_record::FirstPart;
use super::write::{PartitionWrite, PreparedWrite};
use super::{
    Change, Codec, CollectionDefinition, IndexDefinition, IndexError, IndexState, LatestState,
    Placement, Reader,
};
use crate::query::{FieldView, QueryHints};
use crate::subspace::Subspace;

/// The most records that are read ahead together. So many always fit into one read.
pub(super) const PREFETCHED_RECORDS_MAX: usize = 3;

/// A collection of indexed records. Every write through the collection updates the indexes in the
/// same transaction. Clones are handles to the same collection.
///
/// Every writer of a collection must define all its indexes; one that lacks an index gets
/// [`IndexError::UnknownIndex`], since its writes would leave the index out of date.
pub struct Collection<C: Codec> {
    pub(crate) inner: Arc<CollectionInner<C>>,
    pub(crate) hints: QueryHints,
    pub(crate) view: Option<Arc<dyn FieldView<C>>>,
}

pub(crate) struct CollectionInner<C: Codec> {
    pub(crate) database: Database,
    pub(crate) subspace: Subspace,
    pub(crate) codec: C,
    pub(crate) placement: Placement,
    pub(crate) indexes: Vec<IndexDefinition<C>>,
    /// See [`IndexDefinition::primary`].
    pub(crate) primary: IndexDefinition<C>,
    /// The keys of each partition.
    pub(crate) keys: Arc<[Keys]>,
    /// All of its keys lie in it.
    pub(crate) range: KeyRange,
    pub(crate) catalog_cache: CatalogCache,
    pub(super) seen: SeenMetadata,
    pub(crate) statistics_cache: StatisticsCache,
    /// The generation that this read-only handle could not store in the catalogs.
    pending_generation: Option<u64>,
}

impl<C: Codec> Clone for Collection<C> {
    fn clone(&self) -> Self {
        Self { inner: self.inner.clone(), hints: self.hints.clone(), view: self.view.clone() }
    }
}

impl<C: Codec> Collection<C> {
    /// Opens the collection of a subspace, and creates it if there is none. New indexes are
    /// readable at once when the collection is empty; otherwise they have to be built
    /// ([`Collection::build`]). An index whose definition has changed is dropped and has to be
    /// rebuilt.
    ///
    /// # Errors
    /// When the definition breaks a rule; [`IndexError::UnknownIndex`] when it lacks an index of
    /// the collection; [`IndexError::OtherPlacement`] when the collection has another placement.
    pub async fn open(
        database: &Database,
        subspace: &Subspace,
        definition: CollectionDefinition<C>,
    ) -> Result<Self, IndexError> {
        Self::open_with(
            &Opening { intent: Intent::Write, owner: None },
            database,
            subspace,
            definition,
        )
        .await
    }

    pub(crate) async fn open_with(
        opening: &Opening,
        database: &Database,
        subspace: &Subspace,
        definition: CollectionDefinition<C>,
    ) -> Result<Self, IndexError> {
        definition.validate()?;
        let keys = Keys::of(subspace, definition.placement)?;
        let is_pending = opening.update_catalogs(database, subspace, &keys, &definition).await?;
        let CollectionDefinition { codec, placement, generation, indexes } = definition;
        let (catalog_cache, statistics_cache) =
            (CatalogCache::new(generation), StatisticsCache::default());
        let (database, subspace) = (database.clone(), subspace.clone());
        let inner = CollectionInner {
            database,
            subspace,
            primary: IndexDefinition::primary(&codec),
            codec,
            placement,
            indexes,
            range: range_of(&keys),
            keys,
            seen: SeenMetadata::default(),
            catalog_cache,
            statistics_cache,
            pending_generation: is_pending.then_some(generation),
        };
        Ok(Self { inner: Arc::new(inner), hints: QueryHints::default(), view: None })
    }

    /// The database that it is part of.
    pub fn database(&self) -> &Database {
        &self.inner.database
    }

    /// Its codec.
    pub fn codec(&self) -> &C {
        &self.inner.codec
    }

    /// The definitions of its indexes.
    pub fn definitions(&self) -> &[IndexDefinition<C>] {
        &self.inner.indexes
    }

    /// Returns the placement of its records and index entries.
    pub fn placement(&self) -> Placement {
        self.inner.placement
    }

    /// Returns a snapshot of the collection at its latest revision, for reads that may take several
    /// minutes. It stays readable while its history is retained. Contacts only the shards that may
    /// hold part of the collection.
    ///
    /// # Errors
    /// As [`Database::snapshot_of`].
    pub async fn snapshot(&self) -> Result<Snapshot, IndexError> {
        Ok(self.inner.database.snapshot_of(&self.inner.range).await?)
    }

    /// Like [`Collection::snapshot`], but the first read takes it. That saves a query a request.
    pub fn latest(&self) -> Reader {
        Reader::Latest(LatestState::new(self.inner.database.clone(), self.inner.range.clone()))
    }

    /// Returns the [`Collection::snapshot`] that has this position.
    pub(crate) fn resume_snapshot(&self, position: aspen_core::Position) -> Snapshot {
        self.inner.database.resume_snapshot(position, self.inner.range.clone())
    }

    /// Reads a record.
    ///
    /// # Errors
    /// Read errors, and [`IndexError::Codec`] or [`IndexError::Corrupt`] when the stored value is
    /// not a record.
    pub async fn get(
        &self,
        reader: impl Into<Reader>,
        key: &C::Key,
    ) -> Result<Option<C::Record>, IndexError> {
        let mut found = self.get_many(reader, std::slice::from_ref(key)).await?;
        Ok(found.pop().flatten())
    }

    /// Reads records; one result for each key, in the same order.
    ///
    /// # Errors
    /// As [`Collection::get`].
    pub async fn get_many(
        &self,
        reader: impl Into<Reader>,
        keys: &[C::Key],
    ) -> Result<Vec<Option<C::Record>>, IndexError> {
        let reader = reader.into().frozen().await;
        if let Reader::Transaction(tx) = &reader {
            self.inner.prefetch(tx, keys).await?;
        }
        let stored = keys.iter().map(|key| self.inner.record_key(key));
        let stored = stored.collect::<Result<Vec<_>, _>>()?;
        let values = reader.get_in_batches(&stored).await?;
        let mut records = Vec::with_capacity(keys.len());
        for ((key, stored), value) in keys.iter().zip(&stored).zip(values) {
            records.push(match value {
                Some(value) => Some(self.inner.decode(&reader, key, stored, value).await?.0),
                None => None,
            });
        }
        Ok(records)
    }

    /// Inserts or replaces a record; returns the previous one.
    ///
    /// # Errors
    /// As [`Collection::apply`].
    pub async fn put(
        &self,
        tx: &Transaction,
        key: C::Key,
        record: C::Record,
    ) -> Result<Option<C::Record>, IndexError> {
        self.apply_one(tx, Change::Put(key, record)).await
    }

    /// Adds a record.
    ///
    /// # Errors
    /// [`IndexError::Exists`] when there is one with its key; otherwise as [`Collection::apply`].
    pub async fn insert(
        &self,
        tx: &Transaction,
        key: C::Key,
        record: C::Record,
    ) -> Result<(), IndexError> {
        self.apply_one(tx, Change::Insert(key, record)).await?;
        Ok(())
    }

    /// Removes a record; returns it.
    ///
    /// # Errors
    /// As [`Collection::apply`].
    pub async fn delete(
        &self,
        tx: &Transaction,
        key: C::Key,
    ) -> Result<Option<C::Record>, IndexError> {
        self.apply_one(tx, Change::Delete(key)).await
    }

    async fn apply_one(
        &self,
        tx: &Transaction,
        change: Change<C>,
    ) -> Result<Option<C::Record>, IndexError> {
        Ok(self.apply(tx, vec![change]).await?.pop().flatten())
    }

    /// Changes records and their index entries; returns the record before each change. All reads
    /// take one or two requests, whatever the number of changes; the writes are sent by the commit.
    ///
    /// Calls that overlap in one transaction take turns. Unique indexes are checked after all
    /// changes of a call, so two records can swap a unique value within one call.
    ///
    /// # Errors
    /// [`IndexError::NotUnique`], [`IndexError::UnknownIndex`], and errors of the codec, the
    /// extractors and the transaction. Nothing was written then, and the transaction can continue,
    /// unless it has become too large to commit.
    pub async fn apply(
        &self,
        tx: &Transaction,
        changes: Vec<Change<C>>,
    ) -> Result<Vec<Option<C::Record>>, IndexError> {
        let tx = &tx.exclusive().await;
        let (before, all) = self.prepare(tx, changes).await?;
        self.write(tx, all).await?;
        Ok(before)
    }

    /// Checks the changes in all partitions without writing; also returns the previous records.
    pub(crate) async fn prepare(
        &self,
        tx: &Transaction,
        changes: Vec<Change<C>>,
    ) -> Result<(Vec<Option<C::Record>>, Vec<PreparedWrite>), IndexError> {
        let mut of_partitions: Vec<Vec<(usize, Change<C>)>> = Vec::new();
        of_partitions.resize_with(self.inner.keys.len(), Vec::new);
        let count = changes.len();
        for (at, change) in changes.into_iter().enumerate() {
            let partition = self.inner.partition_of(change.key())?;
            of_partitions[partition].push((at, change));
        }
        let mut before = Vec::new();
        before.resize_with(count, || None);
        let mut all = Vec::new();
        for (partition, changes) in of_partitions.into_iter().enumerate() {
            if changes.is_empty() {
                continue;
            }
            let write = PartitionWrite { collection: &self.inner, tx, partition };
            let (answers, prepared) = write.prepare(changes).await?;
            all.push(prepared);
            for (at, record) in answers {
                before[at] = record;
            }
        }
        Ok((before, all))
    }

    pub(crate) async fn write(
        &self,
        tx: &Transaction,
        all: Vec<PreparedWrite>,
    ) -> Result<(), IndexError> {
        for prepared in all {
            prepared.write(&self.inner.database, tx).await?;
        }
        Ok(())
    }

    /// Returns the states of all indexes in the order in which they were added, with indexes that
    /// are being dropped last. An index that spans several partitions is readable once it is
    /// readable in all of them.
    ///
    /// # Errors
    /// Read errors.
    pub async fn states(
        &self,
        reader: impl Into<Reader>,
    ) -> Result<Vec<(String, IndexState)>, IndexError> {
        let mut states: Vec<(String, IndexState)> = Vec::new();
        for catalog in self.inner.catalogs(&reader.into()).await? {
            for StoredIndex { name, state, .. } in catalog.indexes {
                let is_leaving = |state: IndexState| state == IndexState::Dropping;
                let same = states.iter_mut().find(|(other, of_other)| {
                    *other == name && is_leaving(*of_other) == is_leaving(state)
                });
                match same {
                    Some((_, of_all)) if *of_all == IndexState::Readable => *of_all = state,
                    Some(_) => {}
                    None => states.push((name, state)),
                }
            }
        }
        states.sort_by_key(|(_, state)| *state == IndexState::Dropping);
        Ok(states)
    }
}

impl<C: Codec> CollectionInner<C> {
    /// The index at a position in the definitions, or else the primary one.
    pub(crate) fn definition(&self, at: Option<usize>) -> &IndexDefinition<C> {
        at.map_or(&self.primary, |at| &self.indexes[at])
    }

    pub(crate) fn is_in_one_shard(&self) -> bool {
        self.database.store().sole_shard(&self.range).is_some()
    }

    /// Returns the request that reads a page of a partition ahead.
    pub(crate) fn gathering(&self, partition: usize, scan: GatherScan) -> GatherRequest {
        let within = match self.is_in_one_shard() {
            true => self.range.clone(),
            false => range_of(&self.keys[partition..=partition]),
        };
        GatherRequest { within, keys: Vec::new(), scans: vec![scan] }
    }

    /// Reads a few records ahead with their catalogs, so that changing them needs no other read.
    pub(crate) async fn prefetch(
        &self,
        tx: &Transaction,
        keys: &[C::Key],
    ) -> Result<(), IndexError> {
        if keys.len() > PREFETCHED_RECORDS_MAX || self.placement == Placement::Global {
            return Ok(());
        }
        let mut stored = Vec::with_capacity(2 * keys.len());
        for key in keys {
            let partition = &self.keys[self.partition_of(key)?];
            stored.extend([partition.record(key)?, partition.catalog_key()?]);
        }
        Ok(tx.prefetch(stored).await?)
    }

    /// The partition of a record.
    pub(crate) fn partition_of(&self, key: &C::Key) -> Result<usize, IndexError> {
        partition_of(key, self.keys.len())
    }

    /// The key under which a record is stored.
    pub(crate) fn record_key(&self, key: &C::Key) -> Result<Key, IndexError> {
        self.keys[self.partition_of(key)?].record(key)
    }

    /// Decodes a stored record, and returns its size in bytes; reads its further parts, if there
    /// are any.
    pub(crate) async fn decode(
        &self,
        reader: &Reader,
        key: &C::Key,
        stored: &Key,
        value: Value,
    ) -> Result<(C::Record, usize), IndexError> {
        let keys = &self.keys[self.partition_of(key)?];
        let bytes = FirstPart::decode(stored, value)?.read(reader, keys, key).await?;
        let count = bytes.len();
        Ok((self.record_of(key, bytes)?, count))
    }

    pub(crate) fn record_of(
        &self,
        key: &C::Key,
        bytes: bytes::Bytes,
    ) -> Result<C::Record, IndexError> {
        let failed = |error| IndexError::Codec { key: display_key(key), error };
        self.codec.decode(bytes).map_err(failed)
    }

    /// The catalog of each partition.
    ///
    /// # Errors
    /// [`IndexError::NoCollection`] when one is missing.
    pub(crate) async fn catalogs(&self, reader: &Reader) -> Result<Vec<Catalog>, IndexError> {
        let keys = self.keys.iter().map(Keys::catalog_key).collect::<Result<Vec<_>, _>>()?;
        let values = self.metadata(reader, &keys).await?;
        let decode = |value: &Option<Value>| {
            let mut catalog =
                Catalog::decode(value.as_ref())?.ok_or_else(|| self.no_collection())?;
            if let Some(pending) = self.pending_generation
                && pending > catalog.generation
            {
                catalog.adopt(pending, &self.indexes, IndexState::Building);
            }
            Ok(catalog)
        };
        values.iter().map(decode).collect()
    }

    /// The error when a partition has no catalog, since the collection was dropped.
    pub(crate) fn no_collection(&self) -> IndexError {
        IndexError::NoCollection { name: self.subspace.described_as_gone() }
    }
}
