//! The handle of an open collection.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::layer::{CatalogEntry, missing};
use super::registry::SeriesRegistry;
use super::series::SeriesId;
use super::{Selector, Series, TimeSeriesError, TimeSeriesLayer, TimeSeriesOptions};

/// How many ids a handle caches; beyond that the cache is cleared.
const CACHED_IDS_MAX: usize = 100_000;

/// A collection of time series. Cheap to clone; clones share a cache of ids.
#[derive(Clone)]
pub struct TimeSeries {
    pub(crate) layer: TimeSeriesLayer,
    id: u64,
    pub(crate) registry: SeriesRegistry,
    pub(crate) options: Arc<TimeSeriesOptions>,
    ids: Arc<Mutex<BTreeMap<Series, SeriesId>>>,
}

impl TimeSeries {
    pub(crate) fn new(
        layer: TimeSeriesLayer,
        registry: SeriesRegistry,
        entry: CatalogEntry,
    ) -> Self {
        let CatalogEntry { id, options } = entry;
        Self { layer, id, registry, options: Arc::new(options), ids: Arc::default() }
    }

    /// Its name.
    pub fn name(&self) -> &str {
        self.registry.name()
    }

    /// Its options at the time when it was opened.
    pub fn options(&self) -> &TimeSeriesOptions {
        &self.options
    }

    /// Its present options: the retention may have changed since it was opened.
    pub(crate) async fn current_options(&self) -> Result<TimeSeriesOptions, TimeSeriesError> {
        self.layer.options_of(self.name(), self.id).await
    }

    /// Changes how long points are retained, and keeps the retention of the roll-ups.
    ///
    /// # Errors
    /// As [`TimeSeriesLayer::set_retention`].
    pub async fn set_retention(&self, retention_ns: Option<i64>) -> Result<(), TimeSeriesError> {
        let rollups = self.current_options().await?.rollups;
        let rollups: Vec<_> = rollups.iter().map(|rollup| rollup.retention_ns).collect();
        self.layer.set_retention(self.name(), retention_ns, &rollups).await.map(drop)
    }

    /// Returns the series that match a selector, in sorted order.
    ///
    /// # Errors
    /// If more than [`super::SELECTED_SERIES_MAX`] series match.
    pub async fn series(&self, selector: &Selector) -> Result<Vec<Series>, TimeSeriesError> {
        Ok(self.registry.select(selector).await?.into_keys().collect())
    }

    /// Returns all series of all metrics, in sorted order.
    ///
    /// # Errors
    /// As [`TimeSeries::series`].
    pub async fn all_series(&self) -> Result<Vec<Series>, TimeSeriesError> {
        let mut all = self.registry.all().await?;
        all.sort_by(|(_, one), (_, other)| one.cmp(other));
        Ok(all.into_iter().map(|(_, series)| series).collect())
    }

    /// The ids of series, in the same order; new series are registered.
    pub(crate) async fn ids_of(&self, series: &[Series]) -> Result<Vec<SeriesId>, TimeSeriesError> {
        let known: Vec<Option<SeriesId>> = {
            let ids = self.ids.lock();
            series.iter().map(|series| ids.get(series).copied()).collect()
        };
        let unknown = series.iter().zip(&known).filter(|(_, id)| id.is_none());
        let unknown: Vec<Series> = unknown.map(|(series, _)| series.clone()).collect();
        let registered = self.registry.register(&unknown).await?;
        self.cache_ids(unknown, &registered);
        let mut registered = registered.into_iter();
        Ok(known.into_iter().filter_map(|id| id.or_else(|| registered.next())).collect())
    }

    /// Returns the id of a series, and registers it if it is new.
    pub(crate) async fn id_of(&self, series: &Series) -> Result<SeriesId, TimeSeriesError> {
        self.ids_of(std::slice::from_ref(series)).await?.pop().ok_or_else(|| missing(self.name()))
    }

    pub(crate) fn cached_id(&self, series: &Series) -> Option<SeriesId> {
        self.ids.lock().get(series).copied()
    }

    pub(crate) fn cache_ids(&self, series: Vec<Series>, ids: &[SeriesId]) {
        let mut cached = self.ids.lock();
        if cached.len() + ids.len() > CACHED_IDS_MAX {
            cached.clear();
        }
        if ids.len() <= CACHED_IDS_MAX {
            cached.extend(series.into_iter().zip(ids.iter().copied()));
        }
    }

    /// Removes the id of a dropped series from the cache.
    pub(crate) fn evict_id(&self, series: &Series, id: SeriesId) {
        let mut ids = self.ids.lock();
        if ids.get(series) == Some(&id) {
            ids.remove(series);
        }
    }
}

impl std::fmt::Debug for TimeSeries {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TimeSeries").field("name", &self.name()).finish_non_exhaustive()
    }
}
