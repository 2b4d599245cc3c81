//! Time series, stored in compressed blocks with roll-ups by minute and hour.
//!
//! ```
//! use std::time::{Duration, SystemTime};
//!
//! use aspen_db::time_series::{Aggregate, Selector, Series};
//!
//! # #[tokio::main]
//! # async fn main() -> aspen_db::Result<()> {
//! # let db = aspen_db::Aspen::memory().await?;
//! let metrics = db.time_series("metrics").await?;
//! let (cpu, now) = (Series::new("cpu", [("host", "a")])?, SystemTime::now());
//! metrics.record(&cpu, now, 0.5).await?;
//!
//! let (minute, hour) = (Duration::from_secs(60), Duration::from_secs(3600));
//! let (all_hosts, times) = (Selector::metric("cpu"), now - hour..now + minute);
//! let peaks = metrics.aggregate(all_hosts, times, minute, Aggregate::Max).await?;
//! assert_eq!(peaks[0].1, 0.5);
//! # Ok(())
//! # }
//! ```

use std::ops::Range;
use std::time::{Duration, SystemTime};

use aspen_layers::time_series::{
    self as layer, Point, PointBatch, Query, READ_POINTS_MAX, TimeSeriesError, TimeSeriesLayer,
    TimeSeriesOptions,
};

pub use aspen_layers::time_series::{Aggregate, Selector, Series};

use crate::{Aspen, Error, Result};

impl Aspen {
    /// Opens a collection of time series, creating it if needed. A new one keeps all its points.
    pub async fn time_series(&self, name: &str) -> Result<TimeSeries> {
        let layer =
            TimeSeriesLayer::new(self.if_open()?.database()).in_namespace(&self.layers.namespace);
        let series = match layer.open(name).await {
            Err(TimeSeriesError::Missing { .. }) => {
                match layer.create(name, TimeSeriesOptions::default()).await {
                    Err(TimeSeriesError::Exists { .. }) => layer.open(name).await,
                    created => created,
                }
            }
            opened => opened,
        };
        Ok(TimeSeries { series: series?, db: self.clone() })
    }
}

/// A collection of time series. Cheap to clone.
#[derive(Clone, Debug)]
pub struct TimeSeries {
    series: layer::TimeSeries,
    db: Aspen,
}

impl TimeSeries {
    /// Records a value, replacing any that the series has at the same time.
    pub async fn record(&self, series: &Series, time: SystemTime, value: f64) -> Result<()> {
        self.record_all([(series, time, value)]).await
    }

    /// Records many values, which is much faster than one at a time. After an error some of them
    /// may be stored; recording them again is safe.
    ///
    /// # Errors
    /// Also if points are older than the collection's retention.
    pub async fn record_all<'a>(
        &self,
        points: impl IntoIterator<Item = (&'a Series, SystemTime, f64)>,
    ) -> Result<()> {
        let mut batch = PointBatch::new();
        for (series, time, value) in points {
            batch.push(series, Point::new(to_nanos(time), value))?;
        }
        let is_many = batch.len() > 1;
        let partly = |error: Error| {
            let may_have_applied = is_many || error.may_have_applied();
            error.applied_if(may_have_applied)
        };
        match self.if_open()?.ingest(batch).await.map_err(|error| partly(error.into()))?.too_old {
            0 => Ok(()),
            count => Err(partly(Error::invalid(format!(
                "{count} points are older than the collection's retention and were not stored"
            )))),
        }
    }

    /// Returns the points of one series in a time range, oldest first.
    ///
    /// # Errors
    /// If there are a million points or more; read shorter ranges then.
    pub async fn points(
        &self,
        series: &Series,
        times: Range<SystemTime>,
    ) -> Result<Vec<(SystemTime, f64)>> {
        let times = to_nanos(times.start)..to_nanos(times.end);
        let found =
            self.if_open()?.points(&Selector::of_series(series), times, READ_POINTS_MAX).await?;
        // The selector also matches series that have more tags.
        let found = found.into_iter().find(|(other, _)| other == series);
        let points = found.map(|(_, points)| points).unwrap_or_default();
        if points.len() >= READ_POINTS_MAX {
            let message =
                format!("the range has {READ_POINTS_MAX} points or more (READ_POINTS_MAX)");
            return Err(Error::invalid(message));
        }
        Ok(points.into_iter().map(|point| (to_time(point.at_ns), point.value)).collect())
    }

    /// Aggregates the selected series over windows, which start at multiples of `window` since the
    /// Unix epoch. Returns the start and the result of each window that has one.
    pub async fn aggregate(
        &self,
        selector: Selector,
        times: Range<SystemTime>,
        window: Duration,
        aggregate: Aggregate,
    ) -> Result<Vec<(SystemTime, f64)>> {
        let query = Query::new(selector, to_nanos(times.start), to_nanos(times.end));
        let query = query.windows(saturating_nanos(window)).aggregates([aggregate]);
        let windows =
            self.if_open()?.query(&query).await?.into_iter().flat_map(|group| group.windows);
        let result =
            |window: layer::Window| Some((to_time(window.start_ns), (*window.values.first()?)?));
        Ok(windows.filter_map(result).collect())
    }

    /// Returns the underlying collection, for grouping by tag, retention and removal.
    pub fn raw(&self) -> &layer::TimeSeries {
        &self.series
    }

    fn if_open(&self) -> Result<&layer::TimeSeries> {
        self.db.if_open().map(|_| &self.series)
    }
}

/// The layer refuses a saturated value, and names its limit.
fn saturating_nanos(duration: Duration) -> i64 {
    i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX)
}

fn to_nanos(time: SystemTime) -> i64 {
    match time.duration_since(SystemTime::UNIX_EPOCH) {
        Ok(after) => saturating_nanos(after),
        Err(before) => -saturating_nanos(before.duration()),
    }
}

fn to_time(nanos: i64) -> SystemTime {
    let distance = Duration::from_nanos(nanos.unsigned_abs());
    if nanos < 0 { SystemTime::UNIX_EPOCH - distance } else { SystemTime::UNIX_EPOCH + distance }
}
