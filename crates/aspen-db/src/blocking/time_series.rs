//! Time series of the blocking API.

use std::ops::Range;
use std::time::{Duration, SystemTime};

use super::{Aspen, Transaction, blocking, wait};
use crate::Result;
use crate::time_series::{
    self, Aggregate, Expired, Group, PointBatch, Query, Selector, Series, TimeSeriesOptions,
};

impl Aspen {
    /// See [`crate::Aspen::time_series`].
    pub fn time_series(&self, name: &str) -> Result<TimeSeries> {
        wait(self.0.time_series(name)).map(TimeSeries)
    }

    /// See [`crate::Aspen::time_series_with`].
    pub fn time_series_with(&self, name: &str, options: TimeSeriesOptions) -> Result<TimeSeries> {
        wait(self.0.time_series_with(name, options)).map(TimeSeries)
    }

    blocking! { "Aspen":
        fn time_series_names() -> Vec<String>;
        fn drop_time_series(name: &str) -> bool;
    }
}

impl Transaction {
    /// See [`crate::Transaction::time_series`].
    pub fn time_series(&self, collection: &TimeSeries) -> TransactionTimeSeries {
        TransactionTimeSeries(self.0.time_series(&collection.0))
    }
}

/// A collection of time series; see [`time_series::TimeSeries`]. Cheap to clone.
#[derive(Clone, Debug)]
pub struct TimeSeries(time_series::TimeSeries);

impl TimeSeries {
    blocking! { "time_series::TimeSeries":
        fn record(series: &Series, time: SystemTime, value: f64) -> ();
        fn append(series: &Series, time: SystemTime, value: f64) -> ();
        fn record_batch(batch: PointBatch) -> ();
        fn points(series: &Series, times: Range<SystemTime>) -> Vec<(SystemTime, f64)>;
        fn aggregate(
            selector: Selector, times: Range<SystemTime>, window: Duration, aggregate: Aggregate
        ) -> Vec<(SystemTime, f64)>;
        fn latest(selector: &Selector) -> Vec<(Series, SystemTime, f64)>;
        fn query(query: &Query) -> Vec<Group>;
        fn series(selector: &Selector) -> Vec<Series>;
        fn drop_series(selector: &Selector) -> u64;
        fn set_retention(retention: Option<Duration>) -> ();
        fn set_retention_with(
            retention: Option<Duration>, rollups: &[time_series::RollupOptions]
        ) -> ();
        fn expire() -> Expired;
    }
}

/// A collection of time series in a transaction; see [`time_series::TransactionTimeSeries`].
#[derive(Clone, Debug)]
pub struct TransactionTimeSeries(time_series::TransactionTimeSeries);

impl TransactionTimeSeries {
    blocking! { "time_series::TransactionTimeSeries":
        fn record(series: &Series, time: SystemTime, value: f64) -> ();
        fn append(series: &Series, time: SystemTime, value: f64) -> ();
        fn record_batch(batch: PointBatch) -> ();
    }
}
