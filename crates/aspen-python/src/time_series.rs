//! Time series. Times are nanoseconds since the Unix epoch.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use aspen_db::time_series::{
    self, Aggregate, Point, PointBatch, Query, RollupOptions, Selector, Series, TimeSeriesOptions,
};
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedStr;

use crate::call::Call;
use crate::connection::Handle;
use crate::convert::Seconds;
use crate::database::Database;
use crate::failure::{Failure, Result};
use crate::transaction::Transaction;

type Tags = BTreeMap<String, String>;

/// A metric, and the values that each tag may have.
type TagSelection = (String, BTreeMap<String, Vec<String>>);

/// The metric, tags, time and value, and whether the caller chose the time.
type Sample = (String, Tags, i64, f64, bool);

/// Each roll-up's width and retention.
type Rollups = Vec<(Seconds, Option<Seconds>)>;

/// The retention, the roll-ups, whether there are percentiles, and the width of buckets.
type CreationOptions = (Option<Seconds>, Option<Rollups>, bool, Option<Seconds>);

/// The width or the months, the zone, and the fill.
type WindowChoice = (Option<Seconds>, Option<u16>, Option<String>, Option<String>);

#[pyclass(frozen, module = "aspen_db._native")]
pub(crate) struct TimeSeries(Handle<time_series::TimeSeries>);

#[pymethods]
impl TimeSeries {
    #[staticmethod]
    fn open(db: &Database, name: String, options: Option<CreationOptions>) -> Result<Call> {
        db.0.call_anywhere(|db| async move {
            Ok(Self(db.attach(match options {
                Some(options) => db.time_series_with(&name, to_options(options)).await?,
                None => db.time_series(&name).await?,
            })))
        })
    }

    #[staticmethod]
    fn names(db: &Database) -> Result<Call> {
        db.0.call(|db| async move { Ok(db.time_series_names().await?) })
    }

    #[staticmethod]
    fn remove(db: &Database, name: String) -> Result<Call> {
        db.0.call(|db| async move { Ok(db.drop_time_series(&name).await?) })?.spawned()
    }

    fn record_all(&self, samples: Vec<Sample>) -> Result<Call> {
        let call = self.0.call(|metrics| async move {
            let batch = to_batch(samples)?;
            Ok(metrics.record_batch(batch).await?)
        });
        call?.spawned()
    }

    /// The times and values are arrays in the machine's byte order.
    fn record_columns(
        &self,
        metric: &str,
        tags: BTreeMap<String, Vec<PyBackedStr>>,
        times: &[u8],
        values: &[u8],
    ) -> Result<Call> {
        let (times, values) = (times.as_chunks().0, values.as_chunks().0);
        if tags.values().map(Vec::len).chain([times.len()]).any(|rows| rows != values.len()) {
            return Err(Failure::invalid("the columns have different lengths"));
        }
        let (mut batch, mut first) = (PointBatch::new(), 0);
        let mut points = Vec::new();
        for (row, (time, value)) in times.iter().zip(values).enumerate() {
            points.push(Point::new(i64::from_ne_bytes(*time), f64::from_ne_bytes(*value)));
            let is_same = |column: &Vec<PyBackedStr>| column.get(row + 1) == Some(&column[first]);
            if row + 1 == values.len() || !tags.values().all(is_same) {
                let own = tags.iter().map(|(tag, column)| (tag.as_str(), &*column[first]));
                batch.extend(&Series::new(metric, own)?, &points)?;
                points.clear();
                first = row + 1;
            }
        }
        self.0.call(|metrics| async move { Ok(metrics.record_batch(batch).await?) })?.spawned()
    }

    fn record_in(&self, tx: &Transaction, samples: Vec<Sample>) -> Result<Call> {
        let (metrics, batch) = (self.0.get()?.clone(), to_batch(samples)?);
        metrics.require_same_database(tx.0.get()?)?;
        tx.0.call(|tx| async move { Ok(tx.time_series(&metrics).record_batch(batch).await?) })
    }

    fn set_retention(&self, retention: Option<Seconds>, rollups: Rollups) -> Result<Call> {
        let (retention, rollups) = (retention.map(|seconds| seconds.0), to_rollups(rollups));
        self.0.call(
            |metrics| async move { Ok(metrics.set_retention_with(retention, &rollups).await?) },
        )
    }

    fn expire(&self) -> Result<Call> {
        self.0.call(|metrics| async move { Ok(metrics.expire().await?.series) })?.spawned()
    }

    fn points(&self, metric: String, tags: Tags, times: (i64, i64)) -> Result<Call> {
        let (series, times) = (Series::new(metric, tags)?, to_times(times));
        let call = self.0.call(|metrics| async move {
            let points = metrics.points(&series, times).await?.into_iter();
            Ok(points.map(|(time, value)| (to_nanos(time), value)).collect::<Vec<_>>())
        });
        call?.spawned()
    }

    fn latest(&self, selection: TagSelection) -> Result<Call> {
        let call = self.0.call(|metrics| async move {
            let found = metrics.latest(&to_selector(selection)).await?.into_iter();
            let found =
                found.map(|(series, time, value)| (series.into_tags(), to_nanos(time), value));
            Ok(found.collect::<Vec<_>>())
        });
        call?.spawned()
    }

    fn series(&self, selection: TagSelection) -> Result<Call> {
        let call = self.0.call(|metrics| async move {
            let found = metrics.series(&to_selector(selection)).await?;
            Ok(found.into_iter().map(Series::into_tags).collect::<Vec<_>>())
        });
        call?.spawned()
    }

    fn drop_series(&self, selection: TagSelection) -> Result<Call> {
        let selector = to_selector(selection);
        self.0.call(|metrics| async move { Ok(metrics.drop_series(&selector).await?) })?.spawned()
    }

    /// Without tags to group by, each series is a group.
    fn query(
        &self,
        selection: TagSelection,
        times: (i64, i64),
        windows: WindowChoice,
        functions: Vec<String>,
        group_by: Option<Vec<String>>,
    ) -> Result<Call> {
        let aggregates = functions.iter().map(|name| to_aggregate(name));
        let query = Query::new(to_selector(selection), times.0, times.1)
            .aggregates(aggregates.collect::<Result<Vec<_>>>()?);
        let query = match group_by {
            Some(tags) => with_windows(query, windows)?.group_by(tags),
            None => with_windows(query, windows)?.by_series(),
        };
        let call = self.0.call(|metrics| async move {
            let groups = metrics.query(&query).await?.into_iter().map(|group| {
                let windows = group.windows.into_iter().map(|it| (it.start_ns, it.values));
                (Tags::from_iter(group.tags), windows.collect::<Vec<_>>())
            });
            Ok(groups.collect::<Vec<_>>())
        });
        call?.spawned()
    }
}

fn with_windows(query: Query, (width, months, zone, fill): WindowChoice) -> Result<Query> {
    let query = match (width, months) {
        (None, None) => query,
        (Some(width), None) => query.windows(saturating_nanos(width.0)),
        (None, Some(months)) => query.calendar_months(months),
        _ => return Err(Failure::invalid("pass either window or months")),
    };
    let query = match zone {
        Some(zone) => query.in_zone(&zone)?,
        None => query,
    };
    Ok(match fill {
        Some(fill) => query.fill(fill.parse()?),
        None => query,
    })
}

fn to_options((retention, rollups, percentiles, bucket): CreationOptions) -> TimeSeriesOptions {
    let default = TimeSeriesOptions::default();
    TimeSeriesOptions {
        bucket_ns: bucket.map_or(default.bucket_ns, nanos),
        retention_ns: retention.map(nanos),
        rollups: rollups.map_or(default.rollups, to_rollups),
        percentiles,
    }
}

fn to_rollups(rollups: Rollups) -> Vec<RollupOptions> {
    let rollup = |(width, kept): (_, Option<_>)| RollupOptions {
        width_ns: nanos(width),
        retention_ns: kept.map(nanos),
    };
    rollups.into_iter().map(rollup).collect()
}

fn nanos(seconds: Seconds) -> i64 {
    saturating_nanos(seconds.0)
}

fn to_selector((metric, tags): TagSelection) -> Selector {
    let restrict = |selector: Selector, (tag, values)| selector.with_any(tag, values);
    tags.into_iter().fold(Selector::metric(metric), restrict)
}

fn to_batch(samples: Vec<Sample>) -> Result<PointBatch> {
    let mut batch = PointBatch::new();
    for (metric, tags, at_ns, value, has_time) in samples {
        let add = if has_time { PointBatch::push } else { PointBatch::append };
        add(&mut batch, &Series::new(metric, tags)?, Point::new(at_ns, value))?;
    }
    Ok(batch)
}

fn to_aggregate(name: &str) -> Result<Aggregate> {
    Aggregate::from_name(name).ok_or_else(|| {
        Failure::invalid(format!(
            "unknown function {name:?}; use count, sum, avg, min, max, first, last, rate, \
             increase, or a percentile such as p99"
        ))
    })
}

fn to_times((start, end): (i64, i64)) -> Range<SystemTime> {
    let time = |nanos: i64| match Duration::from_nanos(nanos.unsigned_abs()) {
        distance if nanos < 0 => UNIX_EPOCH - distance,
        distance => UNIX_EPOCH + distance,
    };
    time(start)..time(end)
}

fn saturating_nanos(duration: Duration) -> i64 {
    i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX)
}

fn to_nanos(time: SystemTime) -> i64 {
    match time.duration_since(UNIX_EPOCH) {
        Ok(after) => saturating_nanos(after),
        Err(before) => -saturating_nanos(before.duration()),
    }
}
