//! The handle of an open collection.

use std::sync::Arc;

use aspen_core::InvalidRequest;
use aspen_core::runtime::boxed;
use jiff::SignedDuration;
use parking_lot::Mutex;

use super::head::SeriesHead;
use super::ingest::KnownSeries;
use super::registry::{SeriesRegistry, within_selection};
use super::{RollupOptions, Selector, Series, TimeSeriesError, TimeSeriesLayer, TimeSeriesOptions};

/// A collection of time series. Cheap to clone.
#[derive(Clone)]
pub struct TimeSeries {
    pub(crate) layer: TimeSeriesLayer,
    pub(crate) registry: SeriesRegistry,
    pub(crate) options: Arc<TimeSeriesOptions>,
    pub(crate) known: Arc<Mutex<KnownSeries>>,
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

    /// Changes how long points are retained. Roll-ups with a retention of their own keep it.
    ///
    /// # Errors
    /// As [`TimeSeriesLayer::set_retention`].
    pub async fn set_retention(&self, retention_ns: Option<i64>) -> Result<(), TimeSeriesError> {
        self.set_retention_with(retention_ns, Vec::new()).await.map(drop)
    }

    /// Changes how long points are retained, and the roll-ups of these widths. Returns a handle
    /// with the new options.
    ///
    /// # Errors
    /// As [`TimeSeriesLayer::set_retention`], or if no roll-up has one of the widths.
    pub async fn set_retention_with(
        &self,
        retention_ns: Option<i64>,
        rollups: Vec<RollupOptions>,
    ) -> Result<Self, TimeSeriesError> {
        let change = move |options: &mut TimeSeriesOptions| {
            options.retention_ns = retention_ns;
            for rollup in &rollups {
                let own = options.rollups.iter_mut().find(|it| it.width_ns == rollup.width_ns);
                let width = SignedDuration::from_nanos(rollup.width_ns);
                let missing = || InvalidRequest::new(format!("there is no roll-up of {width:#}"));
                *own.ok_or_else(missing)? = *rollup;
            }
            Ok(())
        };
        self.change_options(&change).await
    }

    /// Returns the series that match a selector, in sorted order.
    ///
    /// # Errors
    /// If more than [`super::SELECTED_SERIES_MAX`] series match.
    pub async fn series(&self, selector: &Selector) -> Result<Vec<Series>, TimeSeriesError> {
        Ok(self.select_names(selector).await?.series.into_iter().map(|it| it.series).collect())
    }

    /// Returns all series of all metrics, in sorted order.
    ///
    /// # Errors
    /// As [`TimeSeries::series`].
    #[boxed]
    pub async fn all_series(&self) -> Result<Vec<Series>, TimeSeriesError> {
        let (registry, mut all, mut after) = (&self.registry, Vec::new(), None);
        registry.entry().await?;
        loop {
            let page = registry.page_of(registry.keys.all_ids(), after.as_ref()).await?;
            for (_, value) in &page {
                all.push(SeriesHead::decode(value)?.0);
            }
            within_selection(all.len())?;
            let Some((last, _)) = page.into_iter().next_back() else { break };
            after = Some(last);
        }
        all.sort();
        Ok(all)
    }
}

impl std::fmt::Debug for TimeSeries {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TimeSeries").field("name", &self.name()).finish_non_exhaustive()
    }
}
