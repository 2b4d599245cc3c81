//! Time series. Times are microseconds since the Unix epoch, the resolution of `datetime`.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use aspen_db::time_series::{self, Aggregate, Selector, Series};
use pyo3::prelude::*;

use crate::call::Call;
use crate::connection::Handle;
use crate::convert::Seconds;
use crate::database::Database;
use crate::failure::{Failure, Result};

type Tags = BTreeMap<String, String>;

#[pyclass(frozen, module = "aspen_db._native")]
pub(crate) struct TimeSeries(Handle<time_series::TimeSeries>);

#[pymethods]
impl TimeSeries {
    #[staticmethod]
    fn open(db: &Database, name: String) -> Result<Call> {
        db.0.call(|db| async move { Ok(Self(db.attach(db.time_series(&name).await?))) })
    }

    fn record_all(&self, samples: Vec<(String, Tags, i64, f64)>) -> Result<Call> {
        let call = self.0.call(|metrics| async move {
            let mut points = Vec::with_capacity(samples.len());
            for (metric, tags, time, value) in samples {
                points.push((Series::new(metric, tags)?, to_time(time), value));
            }
            let borrowed: Vec<_> =
                points.iter().map(|(series, time, value)| (series, *time, *value)).collect();
            Ok(metrics.record_all(borrowed).await?)
        });
        call?.spawned()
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
