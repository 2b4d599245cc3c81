//! Time series. Times are microseconds since the Unix epoch, the resolution of `datetime`.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use aspen_db::time_series::{self, Aggregate, Point, PointBatch, Selector, Series};
use pyo3::prelude::*;

use crate::call::Call;
use crate::connection::Handle;
use crate::convert::Seconds;
use crate::database::Database;
use crate::failure::{Failure, Result};
use crate::transaction::Transaction;

type Tags = BTreeMap<String, String>;

/// The metric, tags, time and value, and whether the caller chose the time.
type Sample = (String, Tags, i64, f64, bool);

#[pyclass(frozen, module = "aspen_db._native")]
pub(crate) struct TimeSeries(Handle<time_series::TimeSeries>);

#[pymethods]
impl TimeSeries {
    #[staticmethod]
    fn open(db: &Database, name: String) -> Result<Call> {
        db.0.call_anywhere(|db| async move { Ok(Self(db.attach(db.time_series(&name).await?))) })
    }

    fn record_all(&self, samples: Vec<Sample>) -> Result<Call> {
        let call = self.0.call(|metrics| async move {
            let batch = to_batch(samples)?;
            Ok(metrics.record_batch(batch).await?)
        });
        call?.spawned()
    }

    fn record_in(&self, tx: &Transaction, samples: Vec<Sample>) -> Result<Call> {
        let (metrics, batch) = (self.0.get()?.clone(), to_batch(samples)?);
        metrics.require_same_database(tx.0.get()?)?;
        tx.0.call(|tx| async move { Ok(tx.time_series(&metrics).record_batch(batch).await?) })
    }

    fn set_retention(&self, retention: Option<Seconds>) -> Result<Call> {
        let retention = retention.map(|seconds| seconds.0);
        self.0.call(|metrics| async move { Ok(metrics.set_retention(retention).await?) })
    }

    fn expire(&self) -> Result<Call> {
        self.0.call(|metrics| async move { Ok(metrics.expire().await?.series) })
    }

    fn points(&self, metric: String, tags: Tags, times: (i64, i64)) -> Result<Call> {
        let (series, times) = (Series::new(metric, tags)?, to_time(times.0)..to_time(times.1));
        let call = self
            .0
            .call(|metrics| async move { Ok(in_micros(metrics.points(&series, times).await?)) });
        call?.spawned()
    }

    fn aggregate(
        &self,
        metric: String,
        tags: BTreeMap<String, Vec<String>>,
        times: (i64, i64),
        window: Seconds,
        function: &str,
    ) -> Result<Call> {
        let restrict = |selector: Selector, (tag, values)| selector.with_any(tag, values);
        let selector = tags.into_iter().fold(Selector::metric(metric), restrict);
        let (times, aggregate) = (to_time(times.0)..to_time(times.1), to_aggregate(function)?);
        let call = self.0.call(|metrics| async move {
            Ok(in_micros(metrics.aggregate(selector, times, window.0, aggregate).await?))
        });
        call?.spawned()
    }
}

fn to_batch(samples: Vec<Sample>) -> Result<PointBatch> {
    let mut batch = PointBatch::new();
    for (metric, tags, micros, value, has_time) in samples {
        let add = if has_time { PointBatch::push } else { PointBatch::append };
        add(
            &mut batch,
            &Series::new(metric, tags)?,
            Point::new(micros.saturating_mul(1_000), value),
        )?;
    }
    Ok(batch)
}

fn to_aggregate(name: &str) -> Result<Aggregate> {
    Aggregate::from_name(name).ok_or_else(|| {
        Failure::invalid(format!(
            "unknown function {name:?}; use count, sum, avg, min, max, first, last, rate, or a \
             percentile such as p99"
        ))
    })
}

fn to_time(micros: i64) -> SystemTime {
    let distance = Duration::from_micros(micros.unsigned_abs());
    if micros < 0 { UNIX_EPOCH - distance } else { UNIX_EPOCH + distance }
}

/// Stored times are nanoseconds in an `i64`, so the casts are exact.
fn in_micros(points: Vec<(SystemTime, f64)>) -> Vec<(i64, f64)> {
    let micros = |time: SystemTime| match time.duration_since(UNIX_EPOCH) {
        Ok(after) => after.as_micros() as i64,
        Err(before) => -(before.duration().as_micros() as i64),
    };
    points.into_iter().map(|(time, value)| (micros(time), value)).collect()
}
