//! Workload `time_series`: points that are written, folded and expired under faults.
//!
//! Invariant: each acknowledged point is stored once, and every aggregate is that of the points.
//! Each client writes its own series, with late and repeated points, alone and in long runs. All
//! series share a journal, which any client folds. Some writes are part of cross-shard
//! transactions. The points expire, but their roll-ups stay until a client drops its series.

use std::collections::BTreeMap;

use aspen_core::{Key, Value};
use aspen_layers::time_series::{
    Aggregate, Point, PointBatch, Query, RollupOptions, Selector, Series, TimeSeries,
    TimeSeriesError, TimeSeriesLayer, TimeSeriesOptions,
};
use async_trait::async_trait;
use parking_lot::Mutex;

use super::shop::failure::{ShopFailure, outcome_of, retry};
use super::write_outcome::WriteOutcome;
use super::{Context, Workload};
use crate::check::{Violation, count};

/// Points lie before this time, and windows have this width.
const END_NS: i64 = 1_200;
const WINDOW_NS: i64 = 100;

/// The points that are kept at the time [`END_NS`].
const KEPT_NS: i64 = 600;

/// The writes of one time of one series.
#[derive(Clone, Default)]
struct TimeWrites {
    acknowledged: Option<f64>,
    /// Each of these may take effect at any time.
    unknown: Vec<f64>,
}

impl TimeWrites {
    fn values(&self) -> impl Iterator<Item = f64> + Clone {
        self.acknowledged.iter().chain(&self.unknown).copied()
    }
}

#[derive(Default)]
pub(super) struct TimeSeriesWorkload(Mutex<BTreeMap<Series, BTreeMap<i64, TimeWrites>>>);

/// The clock stands still, so only `expire` deletes points.
async fn open(context: &Context) -> Result<TimeSeries, ShopFailure> {
    let layer = TimeSeriesLayer::new(&context.database()).with_clock(|| 0);
    let rollups = [20, WINDOW_NS].map(RollupOptions::of_width).to_vec();
    let options = TimeSeriesOptions {
        bucket_ns: 200,
        retention_ns: Some(KEPT_NS),
        rollups,
        percentiles: true,
    };
    match layer.create("metrics", options).await {
        Err(TimeSeriesError::Exists { .. }) => Ok(layer.open("metrics").await?),
        created => Ok(created?),
    }
}

impl TimeSeriesWorkload {
    async fn write(
        &self,
        context: &Context,
        metrics: &TimeSeries,
        series: &Series,
    ) -> Result<(), Violation> {
        let random = &context.random;
        let length = if random.one_in(12) { 140 } else { 1 + random.below(4) as i64 };
        let start = 200 * random.below(6) as i64 + random.below(200 - length as u64) as i64;
        let (times, value) = (start..start + length, random.below(1_000) as f64);
        let written = async {
            let mut batch = PointBatch::new();
            times.clone().try_for_each(|at| batch.push(series, Point::new(at, value)))?;
            // A transaction refuses points that have expired.
            if start < END_NS - KEPT_NS || random.one_in(2) {
                return Ok::<_, ShopFailure>(metrics.ingest(batch).await?);
            }
            let (beside, database) =
                (Key::new(format!("beside/{value}")).expect("it is short"), context.database());
            let in_transaction = database.run(async |tx| {
                tx.set(beside.clone(), Value::default())?;
                metrics.ingest_in(&tx, batch.clone()).await
            });
            Ok(in_transaction.await?)
        };
        let result = context.run_or_abandon(Box::pin(written)).await;
        let is_too_old = matches!(&result, Some(Ok(ingested)) if ingested.too_old > 0);
        let is_sure = matches!(outcome_of(result)?, WriteOutcome::Applied(_)) && !is_too_old;
        let mut all = self.0.lock();
        for at in times {
            let writes = all.entry(series.clone()).or_default().entry(at).or_default();
            match is_sure {
                true => writes.acknowledged = Some(value),
                false => writes.unknown.push(value),
            }
        }
        Ok(())
    }

    /// Repeats a drop until it succeeds, because an abandoned one could remove later points.
    async fn drop_series(
        &self,
        context: &Context,
        metrics: &TimeSeries,
        series: &Series,
    ) -> Result<(), Violation> {
        let mut is_dropped = false;
        while !is_dropped && !context.stop.is_set() {
            let drop = async { Ok(metrics.drop_series(&Selector::only(series)).await?) };
            let outcome = outcome_of(context.run_or_abandon(Box::pin(drop)).await)?;
            is_dropped = matches!(outcome, WriteOutcome::Applied(_));
            context.think().await;
        }
        count("time_series", "drops", usize::from(is_dropped));
        for writes in self.0.lock().entry(series.clone()).or_default().values_mut() {
            writes.unknown.extend(writes.acknowledged.take().filter(|_| !is_dropped));
        }
        Ok(())
    }

    /// Checks the aggregates of each window, and the points that cannot have expired.
    async fn look(&self, metrics: &TimeSeries, series: &Series) -> Result<(), ShopFailure> {
        let (selector, writes) = (Selector::only(series), self.0.lock().get(series).cloned());
        let writes = writes.unwrap_or_default();
        let query = Query::new(selector.clone(), 0, END_NS).windows(WINDOW_NS);
        let groups = metrics.query(&query.aggregates([Aggregate::Count, Aggregate::Sum])).await?;
        let windows = groups.iter().flat_map(|group| &group.windows);
        for start in (0..END_NS).step_by(WINDOW_NS as usize) {
            let found = windows.clone().find(|window| window.start_ns == start);
            let found = [0, 1].map(|at| found.and_then(|it| it.values[at]).unwrap_or_default());
            let (mut low, mut high) = ([0.0; 2], [0.0; 2]);
            for (_, writes) in writes.range(start..start + WINDOW_NS) {
                high = [high[0] + 1.0, high[1] + writes.values().fold(0.0, f64::max)];
                if writes.acknowledged.is_some() {
                    low = [low[0] + 1.0, low[1] + writes.values().fold(f64::MAX, f64::min)];
                }
            }
            if !(0..2).all(|at| (low[at]..=high[at]).contains(&found[at])) {
                let detail = format!("{series} at {start}: {found:?} is not in {low:?}..{high:?}");
                return Err(Violation::new("aggregates are those of the points", detail).into());
            }
        }
        let points = metrics.points(&selector, END_NS - KEPT_NS..END_NS, usize::MAX).await?;
        let points = points.into_iter().flat_map(|(_, points)| points);
        let found: BTreeMap<_, _> = points.map(|point| (point.at_ns, point.value)).collect();
        count("time_series", "points read", found.len());
        let is_possible = |at: &i64| match (found.get(at), writes.get(at)) {
            (Some(value), Some(writes)) => writes.values().any(|it| it == *value),
            (None, writes) => writes.is_none_or(|writes| writes.acknowledged.is_none()),
            (Some(_), None) => false,
        };
        let Some(at) = (END_NS - KEPT_NS..END_NS).find(|at| !is_possible(at)) else {
            return Ok(());
        };
        let detail = format!("{series} has {:?} at {at}", found.get(&at));
        Err(Violation::new("the last write of a point wins", detail).into())
    }
}

#[async_trait]
impl Workload for TimeSeriesWorkload {
    fn name(&self) -> &'static str {
        "time_series"
    }

    async fn prepare(&self, context: &Context) -> Result<(), Violation> {
        retry(context, "create", || Box::pin(open(context))).await.map(drop)
    }

    async fn run(&self, context: Context) -> Result<(), Violation> {
        let series = Series::new("load", [("client", context.client.0.to_string())]);
        let series =
            series.map_err(|error| Violation::new("series are valid", error.to_string()))?;
        let mut opened = None;
        while !context.stop.is_set() {
            context.think().await;
            let Some(metrics) = &opened else {
                opened = context.with_timeout(Box::pin(open(&context))).await.and_then(Result::ok);
                continue;
            };
            let choice = context.random.below(40);
            if context.random.one_in(100) {
                self.drop_series(&context, metrics, &series).await?;
            }
            if choice >= 12 && !context.stop.is_set() {
                self.write(&context, metrics, &series).await?;
                continue;
            }
            let other = async {
                match choice {
                    0 => Ok(metrics
                        .expire(context.random.below(END_NS as u64) as i64)
                        .await
                        .map(drop)?),
                    1..4 => Ok(metrics.fold_all().await?),
                    _ => self.look(metrics, &series).await,
                }
            };
            outcome_of(context.run_or_abandon(Box::pin(other)).await)?;
        }
        Ok(())
    }

    async fn check(&self, context: &Context) -> Result<(), Violation> {
        let metrics = &retry(context, "open", || Box::pin(open(context))).await?;
        let all: Vec<Series> = self.0.lock().keys().cloned().collect();
        for _ in 0..2 {
            for series in &all {
                retry(context, "query", || Box::pin(self.look(metrics, series))).await?;
            }
            retry(context, "fold", || Box::pin(async { Ok(metrics.fold_all().await?) })).await?;
        }
        Ok(())
    }
}
