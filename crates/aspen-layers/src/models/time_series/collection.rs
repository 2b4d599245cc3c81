//! The handle of an open collection.

use std::sync::Arc;

use super::layer::missing;
use super::registry::SeriesRegistry;
use super::series::SeriesId;
use super::{Selector, Series, TimeSeriesError, TimeSeriesLayer, TimeSeriesOptions};

/// A collection of time series. Cheap to clone.
///
/// It caches no series ids, because a restore or the clearing of a namespace would outdate them
/// unnoticed.
#[derive(Clone)]
pub struct TimeSeries {
    pub(crate) layer: TimeSeriesLayer,
    pub(crate) registry: SeriesRegistry,
    pub(crate) options: Arc<TimeSeriesOptions>,
}

impl TimeSeries {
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
        Ok(self.registry.entry().await?.options)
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
        if all.is_empty() {
            self.registry.entry().await?;
        }
        all.sort_by(|(_, one), (_, other)| one.cmp(other));
        Ok(all.into_iter().map(|(_, series)| series).collect())
    }

    /// Returns the id of a series, and registers it if it is new.
    pub(crate) async fn id_of(&self, series: &Series) -> Result<SeriesId, TimeSeriesError> {
        let mut ids = self.registry.ids_of(std::slice::from_ref(series)).await?;
        ids.pop().ok_or_else(|| missing(self.name()))
    }
}

impl std::fmt::Debug for TimeSeries {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TimeSeries").field("name", &self.name()).finish_non_exhaustive()
    }
}
