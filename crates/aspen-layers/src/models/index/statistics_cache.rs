//! Cached statistics of a collection's indexes, for the query planner.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::ErrorKind;
use aspen_core::runtime::{self, Instant};
use parking_lot::Mutex;

use super::collection::CollectionInner;
use super::keys::Keys;
use super::statistics::{AnalysisPass, decode_count};
use super::{Codec, IndexError, IndexStatistics, Reader};

/// How long cached statistics are used. They change slowly, and old ones make a plan slower at
/// worst.
const AGE_MAX: Duration = Duration::from_secs(60);

/// The delay before missing statistics are collected in the background. Collecting reads the whole
/// index; a handle that serves a single request is dropped before that and does not cause it.
const ANALYZE_DELAY: Duration = Duration::from_secs(1);

/// The fewest records for which statistics are collected automatically; scanning fewer is cheap.
const RECORDS_MIN: u64 = 1_000;

/// A partition, and the number of an index in it.
pub(crate) type IndexPartition = (usize, u32);

/// The statistics that the planner uses.
#[derive(Clone, Debug, Default)]
pub(crate) struct PlannerStatistics {
    /// The estimated number of records in each partition.
    pub(crate) records: Vec<u64>,
    pub(crate) indexes: BTreeMap<IndexPartition, Arc<IndexStatistics>>,
}

impl PlannerStatistics {
    /// The indexes whose statistics are missing, or cover less than half of the records.
    fn outdated(&self, indexes: &[IndexPartition]) -> Vec<IndexPartition> {
        if self.records.iter().sum::<u64>() < RECORDS_MIN {
            return Vec::new();
        }
        let is_outdated = |index: &&IndexPartition| {
            let counted = self.indexes.get(*index).map(|statistics| statistics.records);
            counted.is_none_or(|counted| self.records[index.0] > counted.saturating_mul(2))
        };
        indexes.iter().filter(is_outdated).copied().collect()
    }
}

/// The statistics that were read last.
#[derive(Default)]
pub(crate) struct StatisticsCache {
    last: Mutex<Option<CachedStatistics>>,
    /// Statistics that this handle has collected and may not write.
    unstored: Mutex<BTreeMap<IndexPartition, Arc<IndexStatistics>>>,
    /// Held while statistics are collected in the background, so that one task does it at a time.
    analyzing: Arc<tokio::sync::Mutex<()>>,
}

/// Statistics with their age and the indexes that they cover.
struct CachedStatistics {
    at: Instant,
    indexes: Vec<IndexPartition>,
    statistics: Arc<PlannerStatistics>,
}

impl StatisticsCache {
    /// Drops the cached statistics after newer ones were stored.
    pub(crate) fn clear(&self) {
        *self.last.lock() = None;
    }

    pub(crate) fn keep_unstored(&self, index: IndexPartition, statistics: IndexStatistics) {
        self.unstored.lock().insert(index, Arc::new(statistics));
    }

    fn get(&self, indexes: &[IndexPartition]) -> Option<Arc<PlannerStatistics>> {
        let last = self.last.lock();
        let cached = last.as_ref()?;
        let is_fresh = runtime::now().saturating_duration_since(cached.at) < AGE_MAX;
        (is_fresh && cached.indexes == indexes).then(|| cached.statistics.clone())
    }
}

impl<C: Codec> CollectionInner<C> {
    /// The statistics of these indexes; missing or outdated ones are collected in the background.
    /// The reads cause no conflicts in a transaction.
    pub(crate) async fn planner_statistics(
        self: &Arc<Self>,
        reader: &Reader,
        indexes: Vec<IndexPartition>,
    ) -> Result<Arc<PlannerStatistics>, IndexError> {
        if let Some(statistics) = self.statistics_cache.get(&indexes) {
            return Ok(statistics);
        }
        let statistics = Arc::new(self.read_statistics(reader, &indexes).await?);
        if !statistics.outdated(&indexes).is_empty() {
            self.analyze_in_background(indexes.clone());
        }
        let cached =
            CachedStatistics { at: runtime::now(), indexes, statistics: statistics.clone() };
        *self.statistics_cache.last.lock() = Some(cached);
        Ok(statistics)
    }

    async fn read_statistics(
        &self,
        reader: &Reader,
        indexes: &[IndexPartition],
    ) -> Result<PlannerStatistics, IndexError> {
        let mut keys = self.keys.iter().map(Keys::count).collect::<Result<Vec<_>, _>>()?;
        for (partition, number) in indexes {
            keys.push(self.keys[*partition].statistics(*number)?);
        }
        let values = reader.without_conflicts().get_many(&keys).await?;
        let (counts, values) = values.split_at(self.keys.len());
        let records = counts.iter().map(|count| decode_count(count.as_ref())).collect();
        let mut statistics = PlannerStatistics { records, ..PlannerStatistics::default() };
        for (index, value) in indexes.iter().zip(values) {
            let stored = IndexStatistics::decode(value.as_ref())?.map(Arc::new);
            let unstored = self.statistics_cache.unstored.lock().get(index).cloned();
            let newest = unstored.into_iter().chain(stored).max_by_key(|known| known.records);
            statistics.indexes.extend(newest.map(|newest| (*index, newest)));
        }
        Ok(statistics)
    }

    /// Collects missing and outdated statistics after a delay, unless another task of this handle
    /// does.
    fn analyze_in_background(self: &Arc<Self>, indexes: Vec<IndexPartition>) {
        let Ok(analyzing) = self.statistics_cache.analyzing.clone().try_lock_owned() else {
            return;
        };
        let handle = Arc::downgrade(self);
        runtime::spawn(async move {
            let _analyzing = analyzing;
            runtime::sleep(ANALYZE_DELAY).await;
            let Some(inner) = handle.upgrade() else { return };
            if let Err(error) = inner.analyze_outdated(&indexes).await {
                tracing::debug!(%error, "statistics of indexes were not taken");
            }
        });
    }

    async fn analyze_outdated(&self, indexes: &[IndexPartition]) -> Result<(), IndexError> {
        let reader = Reader::from(&self.database.begin());
        // Another process may have collected them in the meantime.
        let outdated = self.read_statistics(&reader, indexes).await?.outdated(indexes);
        let catalogs = self.catalogs(&reader).await?;
        for (partition, number) in outdated {
            let indexes = catalogs.get(partition).into_iter().flat_map(|it| &it.indexes);
            for index in indexes.filter(|index| index.number == number) {
                match self.analyze(partition, index, AnalysisPass::Background).await {
                    Err(error) if error.kind() == ErrorKind::Denied => {}
                    analyzed => analyzed?,
                }
            }
        }
        self.statistics_cache.clear();
        Ok(())
    }
}
