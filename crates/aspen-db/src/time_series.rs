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

use aspen_layers::time_series::{self as layer, READ_POINTS_MAX, TimeSeriesError};

pub use aspen_layers::time_series::{
    Aggregate, Expired, Fill, Group, Matcher, Point, PointBatch, Query, RollupOptions, Selector,
    Series, TimeSeriesOptions, Window,
};

use crate::{Aspen, Error, Result, Transaction};

impl Aspen {
    /// Opens a collection of time series, creating it if needed. A new one keeps all its points.
    pub async fn time_series(&self, name: &str) -> Result<TimeSeries> {
        self.open_time_series(name, TimeSeriesOptions::default()).await
    }

    /// Opens a collection of time series, creating it with these options if needed.
    ///
    /// # Errors
    /// If it exists with other options. They are not applied, because that could delete points.
    pub async fn time_series_with(
        &self,
        name: &str,
        options: TimeSeriesOptions,
    ) -> Result<TimeSeries> {
        options.validate()?;
        let opened = self.open_time_series(name, options.clone()).await?;
        let widths =
            |it: &TimeSeriesOptions| Vec::from_iter(it.rollups.iter().map(|it| it.width_ns));
        let stored = opened.series.options();
        let differences = [
            (widths(stored) != widths(&options), "roll-ups"),
            (stored.kept_ns() != options.kept_ns(), "retention"),
            (stored.bucket_ns != options.bucket_ns, "bucket"),
            (stored.percentiles != options.percentiles, "percentiles"),
        ];
        match differences.into_iter().find(|(differs, _)| *differs) {
            None => Ok(opened),
            Some((_, option)) => Err(Error::invalid(format!(
                "time series collection {name:?} exists with other options for its {option}; open \
                 it without options, and call set_retention to change its retention"
            ))),
        }
    }

    async fn open_time_series(&self, name: &str, options: TimeSeriesOptions) -> Result<TimeSeries> {
        let layer = &self.unless_closed()?.layers.time_series;
        let series = match layer.open(name).await {
            Err(TimeSeriesError::Missing { .. }) => match layer.create(name, options).await {
                Err(TimeSeriesError::Exists { .. }) => layer.open(name).await,
                created => created,
            },
            opened => opened,
        };
        Ok(TimeSeries { series: series?, db: self.clone() })
    }

    /// Returns the names of the collections of time series, in order.
    pub async fn time_series_names(&self) -> Result<Vec<String>> {
        Ok(self.if_open()?.layers.time_series.list().await?)
    }

    /// Drops a collection of time series, and returns whether it existed. If it is interrupted,
    /// call it again.
    pub async fn drop_time_series(&self, name: &str) -> Result<bool> {
        match self.if_open()?.layers.time_series.remove(name).await {
            Err(TimeSeriesError::Missing { .. }) => Ok(false),
            removed => Ok(removed.map(|()| true)?),
        }
    }
}

impl Transaction {
    /// Returns a view of a collection whose points are stored if and when this transaction commits.
    pub fn time_series(&self, collection: &TimeSeries) -> TransactionTimeSeries {
        TransactionTimeSeries { series: collection.series.clone(), tx: self.clone() }
    }
}

/// A collection of time series in a transaction; see [`Transaction::time_series`].
///
/// After a write has failed or was cancelled, the transaction cannot commit.
#[derive(Clone, Debug)]
pub struct TransactionTimeSeries {
    series: layer::TimeSeries,
    tx: Transaction,
}

impl TransactionTimeSeries {
    /// See [`TimeSeries::record`].
    pub async fn record(&self, series: &Series, time: SystemTime, value: f64) -> Result<()> {
        self.record_batch(exact([(series, time, value)])?).await
    }

    /// See [`TimeSeries::append`].
    pub async fn append(&self, series: &Series, time: SystemTime, value: f64) -> Result<()> {
        self.record_batch(appended(series, time, value)?).await
    }

    /// Records a batch, which must fit in the transaction.
    pub async fn record_batch(&self, batch: PointBatch) -> Result<()> {
        Ok(self.series.ingest_in(self.tx.raw(), batch).await.map(drop)?)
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

    /// Records a value without replacing another: if `time` is taken, it is stored at the next free
    /// nanosecond. Use it for events that are stamped with the current time.
    pub async fn append(&self, series: &Series, time: SystemTime, value: f64) -> Result<()> {
        self.record_batch(appended(series, time, value)?).await
    }

    /// Records many values, which is much faster than one at a time. After an error some of them
    /// may be stored; recording them again is safe.
    ///
    /// # Errors
    /// Also if points are from a time that the retention has deleted. Then none is stored.
    pub async fn record_all<'a>(
        &self,
        points: impl IntoIterator<Item = (&'a Series, SystemTime, f64)>,
    ) -> Result<()> {
        let batch = exact(points)?;
        self.record_batch(batch).await
    }

    /// Like [`TimeSeries::record_all`], for a batch that may also append points. Recording such a
    /// point again stores it twice.
    pub async fn record_batch(&self, batch: PointBatch) -> Result<()> {
        self.if_open()?.check_retained(&batch).await?;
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
        let mut found =
            self.if_open()?.points(&Selector::only(series), times, READ_POINTS_MAX).await?;
        let points = found.pop().map(|(_, points)| points).unwrap_or_default();
        if points.len() >= READ_POINTS_MAX {
            let message =
                format!("the range has {READ_POINTS_MAX} points or more (READ_POINTS_MAX)");
            return Err(Error::invalid(message));
        }
        Ok(points.into_iter().map(|point| (to_time(point.at_ns), point.value)).collect())
    }

    /// Returns the latest point of each selected series, whatever its history.
    pub async fn latest(&self, selector: &Selector) -> Result<Vec<(Series, SystemTime, f64)>> {
        let found = self.if_open()?.latest(selector).await?.into_iter();
        Ok(found.map(|(series, point)| (series, to_time(point.at_ns), point.value)).collect())
    }

    /// Runs a query, which can have groups, several aggregates, a time zone and filled gaps.
    ///
    /// # Errors
    /// Also if the retention has removed points that the result depends on.
    pub async fn query(&self, query: &Query) -> Result<Vec<Group>> {
        Ok(self.if_open()?.query(query).await?)
    }

    /// Returns the selected series, in order.
    pub async fn series(&self, selector: &Selector) -> Result<Vec<Series>> {
        Ok(self.if_open()?.series(selector).await?)
    }

    /// Drops the selected series with their points, and returns their number.
    pub async fn drop_series(&self, selector: &Selector) -> Result<u64> {
        Ok(self.if_open()?.drop_series(selector).await?)
    }

    /// Runs a [query](TimeSeries::query) of one aggregate over all selected series. Returns the
    /// start and the result of each window that has one.
    pub async fn aggregate(
        &self,
        selector: Selector,
        times: Range<SystemTime>,
        window: Duration,
        aggregate: Aggregate,
    ) -> Result<Vec<(SystemTime, f64)>> {
        let query = Query::new(selector, to_nanos(times.start), to_nanos(times.end));
        let query = query.windows(saturating_nanos(window)).aggregates([aggregate]);
        let windows = self.query(&query).await?.into_iter().flat_map(|group| group.windows);
        let result = |window: Window| Some((to_time(window.start_ns), (*window.values.first()?)?));
        Ok(windows.filter_map(result).collect())
    }

    /// Sets how long points are kept; `None` keeps them forever. By default, the roll-up by
    /// minute is kept as long, and that by hour forever. Later writes delete what has expired.
    pub async fn set_retention(&self, retention: Option<Duration>) -> Result<()> {
        self.set_retention_with(retention, &[]).await
    }

    /// Like [`TimeSeries::set_retention`], and also sets that of the roll-ups with these widths.
    pub async fn set_retention_with(
        &self,
        retention: Option<Duration>,
        rollups: &[RollupOptions],
    ) -> Result<()> {
        if retention.is_some_and(|retention| retention.is_zero()) {
            return Err(Error::invalid("the retention must be longer than zero"));
        }
        let retention = retention.map(saturating_nanos);
        Ok(self.if_open()?.set_retention_with(retention, rollups.to_vec()).await.map(drop)?)
    }

    /// Deletes the buckets (days, by default) that are past their retention. Writes do that
    /// step by step, so only a collection without writes needs it.
    pub async fn expire(&self) -> Result<Expired> {
        Ok(self.if_open()?.expire_now().await?)
    }

    /// Returns the underlying collection, for pages of points.
    pub fn raw(&self) -> &layer::TimeSeries {
        &self.series
    }

    fn if_open(&self) -> Result<&layer::TimeSeries> {
        self.db.if_open().map(|_| &self.series)
    }
}

fn exact<'a>(
    points: impl IntoIterator<Item = (&'a Series, SystemTime, f64)>,
) -> Result<PointBatch> {
    let mut batch = PointBatch::new();
    for (series, time, value) in points {
        batch.push(series, Point::new(to_nanos(time), value))?;
    }
    Ok(batch)
}

fn appended(series: &Series, time: SystemTime, value: f64) -> Result<PointBatch> {
    let mut batch = PointBatch::new();
    batch.append(series, Point::new(to_nanos(time), value))?;
    Ok(batch)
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
