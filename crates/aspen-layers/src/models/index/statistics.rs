//! Statistics of the values in an index, for the query planner.
//!
//! Writes maintain only a sampled count of records: a counter or a sketch for every index would
//! cost each write as much as another index. Instead, a pass over all entries counts them and their
//! distinct values exactly, since they are in order, and keeps every n-th as a bound of a
//! histogram. It runs after a build, on request, and when the collection has more than doubled. So
//! over its lifetime a record costs the reading of about two entries. Old statistics make a plan
//! slower, never wrong.

use std::time::Duration;

use aspen_core::{ErrorKind, Key, KeyRange, Value, runtime};
use aspen_txn::{RangeQuery, Transaction};
use bytes::Bytes;

use super::build_step::find_index;
use super::catalog::{Catalog, StoredIndex};
use super::collection::CollectionInner;
use super::entry::IndexEntry;
use super::keys::{Keys, rest_after};
use super::{Codec, Collection, IndexDefinition, IndexError, Reader};
use crate::tuple::{self, Element, Tuple};

/// The version of the stored format.
const VERSION: u8 = 1;

/// The most bounds of the histogram. 128 are enough to distinguish a range with 1% of the entries
/// from one with 2%.
const BOUNDS_MAX: usize = 128;

/// The most bytes of an entry that a bound keeps.
const BOUND_BYTES: usize = 64;

/// The number of entries that one request reads.
const PAGE: u32 = 5_000;

/// How often a pass in the background stores its progress, for a process that ends before it does.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);

/// Who waits for a pass over an index.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum AnalysisPass {
    /// A caller, who gets statistics of the current entries.
    Requested,
    /// Nobody, so the pass continues an unfinished one and may be left unfinished itself.
    Background,
}

/// The statistics of an index in one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IndexStatistics {
    /// The estimated number of records when they were collected.
    pub records: u64,
    /// The number of entries.
    pub entries: u64,
    /// The number of distinct values of the first column, of the first two columns, and so on.
    pub distinct: Vec<u64>,
    /// The bounds of an equi-depth histogram: the first bytes of every n-th entry, after the
    /// index's prefix.
    pub(crate) bounds: Vec<Bytes>,
}

impl<C: Codec> Collection<C> {
    /// Recomputes the statistics of an index.
    ///
    /// # Errors
    /// [`IndexError::NoSuchIndex`]; errors of the reads and of the write.
    pub async fn analyze(&self, name: &str) -> Result<(), IndexError> {
        let inner = &self.inner;
        let reader = Reader::from(&inner.database.begin());
        for (partition, catalog) in inner.catalogs(&reader).await?.iter().enumerate() {
            inner.analyze(partition, find_index(catalog, name)?, AnalysisPass::Requested).await?;
        }
        inner.statistics_cache.clear();
        Ok(())
    }

    /// The statistics of an index in each partition.
    ///
    /// # Errors
    /// [`IndexError::NoSuchIndex`]; read errors.
    pub async fn statistics(
        &self,
        reader: impl Into<Reader>,
        name: &str,
    ) -> Result<Vec<IndexStatistics>, IndexError> {
        let reader = reader.into();
        let mut statistics = Vec::new();
        for (catalog, keys) in
            self.inner.catalogs(&reader).await?.iter().zip(self.inner.keys.iter())
        {
            let key = keys.statistics(find_index(catalog, name)?.number)?;
            let stored = reader.get_many(&[key]).await?;
            statistics.extend(IndexStatistics::decode(stored[0].as_ref())?);
        }
        Ok(statistics)
    }
}

impl<C: Codec> CollectionInner<C> {
    /// Collects and stores the statistics of an index in one partition.
    pub(crate) async fn analyze(
        &self,
        partition: usize,
        index: &StoredIndex,
        pass: AnalysisPass,
    ) -> Result<(), IndexError> {
        let Some(definition) = index.definition_in(&self.indexes) else { return Ok(()) };
        let keys = &self.keys[partition];
        let statistics = self.scan_entries(keys, index, definition, pass).await?;
        let key = keys.statistics(index.number)?;
        let result = self.store_analysis(keys, index, key, statistics.encode()?).await;
        if result.as_ref().is_err_and(|error| error.kind() == ErrorKind::Denied) {
            self.statistics_cache.keep_unstored((partition, index.number), statistics);
        }
        result
    }

    /// Stores the result or the progress of a pass, in place of earlier progress. Nothing is stored
    /// for an index that was dropped in the meantime.
    async fn store_analysis(
        &self,
        keys: &Keys,
        index: &StoredIndex,
        key: Key,
        value: Value,
    ) -> Result<(), IndexError> {
        let store = async |tx: Transaction| {
            let catalog = Catalog::decode(tx.get(&keys.catalog_key()?).await?.as_ref())?;
            let found = catalog.as_ref().and_then(|catalog| catalog.index(&index.name));
            if found.is_some_and(|found| found.number == index.number) {
                tx.delete(keys.analysis(index.number)?)?;
                tx.set(key.clone(), value.clone())?;
            }
            Ok(())
        };
        self.database.run(store).await
    }

    /// Reads all entries, each page at the newest revision: estimates need no consistent state.
    async fn scan_entries(
        &self,
        keys: &Keys,
        index: &StoredIndex,
        definition: &IndexDefinition<C>,
        pass: AnalysisPass,
    ) -> Result<IndexStatistics, IndexError> {
        let (entries, progress) = (keys.entries(index.number)?, keys.analysis(index.number)?);
        let mut builder = StatisticsBuilder::new(entries.prefix().len(), definition.columns.len());
        let (mut left, mut save_at) = (Some(entries.range()), None);
        if pass == AnalysisPass::Background {
            let stored = self.database.begin().get(&progress).await?;
            if let Some(last) = stored.and_then(|stored| builder.resume(&stored)) {
                left = Some(rest_after(&entries.range(), &last));
            }
            save_at = Some(runtime::now());
        }
        while let Some(range) = left {
            let query = RangeQuery::new(range.clone()).page(PAGE);
            let page = self.database.begin().get_range(query).await?;
            for (key, value) in &page.entries {
                let entry =
                    IndexEntry::<C::Key>::decode(&entries, definition.columns.len(), key, value)?;
                builder.add(key, entry.columns);
            }
            let last = page.entries.last().map(|(key, _)| key).filter(|_| page.next.is_some());
            if let Some(last) = last.filter(|_| save_at.is_some_and(|at| runtime::now() >= at)) {
                let saved = self.store_analysis(keys, index, progress.clone(), builder.save(last)?);
                // The pass is of use to this handle even if it may not write.
                save_at = saved.await.ok().map(|()| runtime::now() + SAVE_INTERVAL);
            }
            left = page.next.map(|_| last.map_or(range.clone(), |last| rest_after(&range, last)));
        }
        let count = self.database.begin().get(&keys.count()?).await?;
        Ok(builder.finish(decode_count(count.as_ref())))
    }
}

/// The estimated number of records from its stored value.
pub(crate) fn decode_count(value: Option<&Value>) -> u64 {
    let bytes = value.and_then(|value| value.as_bytes().try_into().ok());
    u64::try_from(bytes.map_or(0, i64::from_le_bytes)).unwrap_or(0)
}

/// Computes statistics from entries in their order.
struct StatisticsBuilder {
    prefix: usize,
    entries: u64,
    distinct: Vec<u64>,
    last: Vec<Element>,
    /// Every `distance`-th entry.
    bounds: Vec<Bytes>,
    distance: u64,
}

impl StatisticsBuilder {
    fn new(prefix: usize, columns: usize) -> Self {
        let distinct = vec![0; columns];
        let (last, bounds) = (Vec::new(), Vec::new());
        Self { prefix, entries: 0, distinct, last, bounds, distance: 1 }
    }

    fn add(&mut self, key: &Key, columns: Vec<Element>) {
        let same = columns.iter().zip(&self.last).take_while(|(a, b)| a == b).count();
        self.distinct.iter_mut().skip(same).for_each(|count| *count += 1);
        self.last = columns;
        self.entries += 1;
        if self.entries.is_multiple_of(self.distance) {
            let bytes = &key.as_bytes()[self.prefix..];
            self.bounds.push(Bytes::copy_from_slice(&bytes[..bytes.len().min(BOUND_BYTES)]));
        }
        // Twice as many as wanted: drop every other one, and double the distance.
        if self.bounds.len() == 2 * BOUNDS_MAX {
            let mut number = 0;
            self.bounds.retain(|_| {
                number += 1;
                number % 2 == 0
            });
            self.distance *= 2;
        }
    }

    /// Encodes the progress up to the entry `last`.
    fn save(&self, last: &Key) -> Result<Value, IndexError> {
        let (distinct, bounds) = (self.distinct.clone(), self.bounds.clone());
        let so_far = IndexStatistics { records: 0, entries: self.entries, distinct, bounds };
        let columns: Tuple = self.last.iter().cloned().collect();
        let tuple =
            (last.clone().into_bytes(), columns, self.distance, so_far.encode()?.into_bytes());
        Ok(Value::new(tuple::pack(&tuple)?)?)
    }

    /// Continues from stored progress and returns its last entry, unless it cannot be decoded.
    fn resume(&mut self, stored: &Value) -> Option<Key> {
        let (last, columns, distance, so_far): (Bytes, Tuple, u64, Bytes) =
            tuple::unpack(stored.as_bytes()).ok()?;
        let so_far = IndexStatistics::decode(Some(&Value::new(so_far).ok()?)).ok()??;
        let last = Key::new(last).ok()?;
        let IndexStatistics { entries, distinct, bounds, .. } = so_far;
        *self =
            Self { entries, distinct, last: columns.into_elements(), bounds, distance, ..*self };
        Some(last)
    }

    fn finish(self, records: u64) -> IndexStatistics {
        let Self { entries, distinct, bounds, .. } = self;
        IndexStatistics { records, entries, distinct, bounds }
    }
}

impl IndexStatistics {
    /// The estimated fraction of the entries in a range, which is without the index's prefix.
    /// `fixed` is the number of first columns that have one value in the range.
    pub(crate) fn selectivity(&self, range: &KeyRange, fixed: usize) -> f64 {
        let inside = self.bounds.iter().filter(|bound| range.contains(bound)).count();
        let of_bounds = inside as f64 / self.bounds.len().max(1) as f64;
        let one_bound = 1.0 / self.bounds.len().max(1) as f64;
        // The histogram cannot resolve ranges between two bounds.
        let finest = match fixed.checked_sub(1).and_then(|at| self.distinct.get(at)) {
            Some(distinct) => 1.0 / (*distinct).max(1) as f64,
            None => one_bound / 2.0,
        };
        match inside {
            0 => finest.min(one_bound),
            1 => of_bounds.min(finest.max(one_bound / 2.0)),
            _ => of_bounds,
        }
    }

    pub(crate) fn decode(value: Option<&Value>) -> Result<Option<Self>, IndexError> {
        let Some(value) = value else { return Ok(None) };
        let damaged = |why: String| IndexError::corrupt("the statistics of an index", why);
        let (version, records, entries, distinct, bounds): (u8, u64, u64, Tuple, Tuple) =
            tuple::unpack(value.as_bytes()).map_err(|error| damaged(error.to_string()))?;
        if version != VERSION {
            return Ok(None);
        }
        let distinct = distinct.into_elements().into_iter().filter_map(|element| match element {
            Element::Integer(count) => u64::try_from(&count).ok(),
            _ => None,
        });
        let bounds = bounds.into_elements().into_iter().filter_map(|element| match element {
            Element::Bytes(bytes) => Some(bytes),
            _ => None,
        });
        let (distinct, bounds) = (distinct.collect(), bounds.collect());
        Ok(Some(Self { records, entries, distinct, bounds }))
    }

    fn encode(&self) -> Result<Value, IndexError> {
        let distinct: Tuple = self.distinct.iter().map(|count| Element::from(*count)).collect();
        let bounds: Tuple = self.bounds.iter().map(|bound| Element::from(bound.clone())).collect();
        let tuple = (VERSION, self.records, self.entries, distinct, bounds);
        Ok(Value::new(tuple::pack(&tuple)?)?)
    }
}
