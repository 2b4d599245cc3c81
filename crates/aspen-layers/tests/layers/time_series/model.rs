//! Random operations, compared with plain computations from the points.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use aspen_layers::time_series::{
    Aggregate, Point, PointBatch, Query, RollupOptions, Selector, Series, TimeSeries,
    TimeSeriesLayer, TimeSeriesOptions,
};
use proptest::prelude::*;

use super::support::{block_on, series};
use crate::stores::databases;

/// The unit of all times here, in nanoseconds.
const TICK: i64 = 100_000_000;

/// Aggregates reach a minute beyond the retention.
const GRACE: i64 = 600 * TICK;

/// Times over some buckets, also before the epoch.
const TIMES: Range<i64> = -1_500..9_000;

const KEPT: [i64; 3] = [500, 900, 4_500];
const WIDTHS: [i64; 2] = [10, 100];

const ALL: [Aggregate; 10] = [
    Aggregate::Count,
    Aggregate::Sum,
    Aggregate::Average,
    Aggregate::Min,
    Aggregate::Max,
    Aggregate::First,
    Aggregate::Last,
    Aggregate::Percentile(90.0),
    Aggregate::Increase,
    Aggregate::Rate,
];

#[derive(Clone, Debug)]
enum Step {
    /// Points of two series, each exact or appended.
    Ingest(Vec<(bool, i64, i32, bool)>),
    /// A long run of points at equal distances, which fills blocks and roll-ups.
    Run {
        from: i64,
        step: i64,
        count: i64,
    },
    Query {
        from: i64,
        to: i64,
        window: Option<i64>,
    },
    Fold,
    Drop,
    /// Moves the clock, in either direction, and perhaps expires.
    Clock {
        now: i64,
        expires: bool,
    },
}

fn step() -> impl Strategy<Value = Step> {
    let time = prop_oneof![TIMES, (-3..18_i64).prop_map(|it| it * 500)];
    let point = (any::<bool>(), time, -50..50, prop::bool::weighted(0.2));
    let run = (TIMES, prop::sample::select(vec![1_i64, 2, 7, 30]), 1..1_300_i64);
    let window = prop::sample::select(vec![None, Some(10), Some(15), Some(100), Some(700)]);
    let bound = || prop_oneof![TIMES, (-15..90_i64).prop_map(|it| it * 100)];
    prop_oneof![
        8 => prop::collection::vec(point, 0..20).prop_map(Step::Ingest),
        4 => run.prop_map(|(from, step, count)| Step::Run { from, step, count }),
        10 => (bound(), bound(), window)
            .prop_map(|(a, b, window)| Step::Query { from: a.min(b), to: a.max(b), window }),
        3 => Just(Step::Fold),
        1 => Just(Step::Drop),
        3 => (TIMES.start..TIMES.end + 3_000, any::<bool>())
            .prop_map(|(now, expires)| Step::Clock { now, expires }),
    ]
}

type Points = BTreeMap<i64, f64>;

struct Model {
    metrics: TimeSeries,
    clock: Arc<AtomicI64>,
    /// Every point that was accepted, expired or not.
    points: BTreeMap<Series, Points>,
    /// The latest time that the clock has shown, if there is a retention.
    latest_now: Option<i64>,
}

impl Model {
    /// The time from which a level must still be complete, whatever has been deleted.
    fn kept_from(&self, level: usize) -> i64 {
        self.latest_now.map_or(i64::MIN, |now| now - KEPT[level] * TICK)
    }

    /// Leaves out points that may have expired. Whether those are accepted depends on the upkeep.
    async fn ingest(&mut self, points: impl Iterator<Item = (Series, i64, f64, bool)>) {
        let mut points: Vec<_> = points.filter(|it| it.1 * TICK >= self.kept_from(0)).collect();
        points.sort_by_key(|(_, _, _, is_appended)| *is_appended);
        let mut batch = PointBatch::new();
        for (series, at, value, is_appended) in points {
            let add = if is_appended { PointBatch::append } else { PointBatch::push };
            add(&mut batch, &series, Point::new(at * TICK, value)).unwrap();
            let own = self.points.entry(series).or_default();
            let free = (at * TICK..).find(|at| !(is_appended && own.contains_key(at)));
            own.insert(free.unwrap(), value);
        }
        assert_eq!(self.metrics.ingest(batch).await.unwrap().too_old, 0);
    }

    async fn check_query(&self, times: Range<i64>, window: Option<i64>) {
        let query = Query::new(Selector::metric("cpu"), times.start, times.end);
        let query = query.aggregates(ALL).by_series();
        let query = window.into_iter().fold(query, Query::windows);
        let groups = match self.metrics.query(&query).await {
            Ok(groups) => groups,
            Err(error) => {
                assert!(error.to_string().contains("would be incomplete"), "{error}");
                let is_whole = |width| {
                    [times.start, times.end, window.unwrap_or(0)]
                        .iter()
                        .all(|it| it % (width * TICK) == 0)
                };
                let level =
                    WIDTHS.iter().rposition(|width| is_whole(*width)).map_or(0, |at| at + 1);
                // A counter also needs the point before the range.
                let before =
                    self.points.values().filter_map(|it| it.range(..times.start).next_back());
                let has_lost = before.into_iter().any(|(at, _)| *at < self.kept_from(2));
                return assert!(has_lost || times.start < self.kept_from(level), "{error}");
            }
        };
        for (series, points) in &self.points {
            let tags: Vec<_> = series.tags().clone().into_iter().collect();
            let found = groups.iter().filter(|group| group.tags == tags).flat_map(|it| &it.windows);
            let mut found: BTreeMap<_, _> = found.map(|it| (it.start_ns, &it.values)).collect();
            // A series that has expired completely starts afresh.
            let before = points.range(..times.start).next_back();
            let has_counter = before.is_none_or(|(at, _)| *at >= self.kept_from(2));
            let mut start = times.start;
            while start < times.end {
                let end =
                    window.map_or(times.end, |it| (start.div_euclid(it) + 1) * it).min(times.end);
                let values = found.remove(&start).cloned();
                let empty = || ALL.map(|it| (it == Aggregate::Count).then_some(0.0)).to_vec();
                check_window(points, start..end, &values.unwrap_or_else(empty), has_counter);
                start = end;
            }
            assert_eq!(found, BTreeMap::new());
        }
    }

    async fn check_points(&self, times: Range<i64>) {
        let (cpu, now) = (Selector::metric("cpu"), self.clock.load(Ordering::Relaxed));
        let expired = self.latest_now.map_or(i64::MIN, |_| now - KEPT[0] * TICK);
        let found = self.metrics.points(&cpu, times.clone(), usize::MAX).await.unwrap();
        let (found, latest) =
            (BTreeMap::from_iter(found), self.metrics.latest(&cpu).await.unwrap());
        assert!(found.keys().all(|series| self.points.contains_key(series)));
        for (series, points) in &self.points {
            let own = found.get(series).cloned().unwrap_or_default();
            let from = own.first().map_or(i64::MAX, |first| first.at_ns).min(self.kept_from(0));
            let from = from.max(expired).clamp(times.start, times.end);
            let expected = points.range(from..times.end).map(|(at, value)| Point::new(*at, *value));
            assert_eq!(own, expected.collect::<Vec<_>>());
            let last = points.last_key_value().map(|(at, value)| Point::new(*at, *value));
            match latest.iter().find(|(of, _)| of == series) {
                Some((_, point)) => assert!(Some(*point) == last && point.at_ns >= expired),
                None => assert!(last.unwrap().at_ns < self.kept_from(0)),
            }
        }
    }

    async fn step(&mut self, step: Step) {
        let host = |is_second| series(if is_second { "b" } else { "a" });
        match step {
            Step::Ingest(points) => {
                let points = points.into_iter();
                self.ingest(points.map(|it| (host(it.0), it.1, it.2.into(), it.3))).await;
            }
            Step::Run { from, step, count } => {
                let point = |n| (host(false), from + n * step, (n % 77) as f64, false);
                self.ingest((0..count).map(point)).await;
            }
            Step::Query { from, to, window } => {
                self.check_query(from * TICK..to * TICK, window.map(|it| it * TICK)).await;
                self.check_points(from * TICK..to * TICK).await;
            }
            Step::Fold => self.metrics.fold_all().await.unwrap(),
            Step::Drop => {
                self.metrics.drop_series(&Selector::only(&host(true))).await.unwrap();
                self.points.remove(&host(true));
            }
            Step::Clock { now, expires } => {
                self.clock.store(now * TICK, Ordering::Relaxed);
                self.latest_now = self.latest_now.map(|latest| latest.max(now * TICK));
                if expires {
                    self.metrics.expire(now * TICK - GRACE).await.unwrap();
                }
            }
        }
    }
}

/// Returns the increase in a window, and the seconds in which it is known, by their definitions.
fn counter(points: &Points, window: &Range<i64>) -> Option<(f64, f64)> {
    let first = points.range(..window.start).next_back().map_or(window.start, |(at, _)| *at);
    let pairs = points.range(first..).zip(points.range(first..).skip(1));
    let parts =
        pairs.take_while(|((from, _), _)| **from < window.end).map(|((from, low), (to, high))| {
            let inside = (*to.min(&window.end) - *from.max(&window.start)) as f64;
            (
                if high < low { *high } else { high - low } * inside / (to - from) as f64,
                inside / 1e9,
            )
        });
    parts.reduce(|sum, part| (sum.0 + part.0, sum.1 + part.1)).filter(|(_, seconds)| *seconds > 0.0)
}

fn check_window(points: &Points, window: Range<i64>, found: &[Option<f64>], has_counter: bool) {
    let mut values: Vec<f64> = points.range(window.clone()).map(|(_, value)| *value).collect();
    let (first, last, sum) = (
        values.first().copied(),
        values.last().copied(),
        values.iter().copied().reduce(|a, b| a + b),
    );
    values.sort_by(f64::total_cmp);
    let p90 =
        (1..=values.len()).find(|up_to| 10 * up_to >= 9 * values.len()).map(|it| values[it - 1]);
    let counter = counter(points, &window);
    let expected = [
        Some(values.len() as f64),
        sum,
        sum.map(|sum| sum / values.len() as f64),
        values.first().copied(),
        values.last().copied(),
        first,
        last,
        p90,
        counter.map(|(increase, _)| increase),
        counter.map(|(increase, seconds)| increase / seconds),
    ];
    let compared = ALL.iter().zip(found).zip(expected).take(if has_counter { 10 } else { 8 });
    for ((aggregate, found), expected) in compared {
        let error = if matches!(aggregate, Aggregate::Percentile(_)) { 0.0101 } else { 1e-9 };
        let is_near = |(found, expected): (f64, f64)| {
            (found - expected).abs() <= error * expected.abs() + 1e-6
        };
        let is_right = found.zip(expected).map_or(*found == expected, is_near);
        assert!(is_right, "{aggregate:?} of {window:?}: {found:?} is not {expected:?}");
    }
}

async fn run_steps(steps: Vec<Step>, has_retention: bool, is_sharded: bool) {
    let kept = |level: usize| has_retention.then_some(KEPT[level] * TICK);
    let rollup =
        |at: usize| RollupOptions { width_ns: WIDTHS[at] * TICK, retention_ns: kept(at + 1) };
    let options = TimeSeriesOptions {
        bucket_ns: 1_000 * TICK,
        retention_ns: kept(0),
        rollups: vec![rollup(0), rollup(1)],
        percentiles: true,
    };
    let clock = Arc::new(AtomicI64::new(TIMES.start * TICK));
    let (database, read) = (&databases()[usize::from(is_sharded)], clock.clone());
    let layer = TimeSeriesLayer::new(database).with_clock(move || read.load(Ordering::Relaxed));
    let metrics = layer.create("m", options).await.unwrap();
    let latest_now = has_retention.then_some(TIMES.start * TICK);
    let mut model = Model { metrics, clock, points: BTreeMap::new(), latest_now };
    for step in steps {
        model.step(step).await;
    }
    let kept_from = (model.kept_from(2) / TICK).max(-2_000).div_euclid(100) * 100 + 100;
    for (from, window) in [(-2_000, None), (kept_from, Some(100)), (kept_from, Some(700))] {
        model.step(Step::Query { from, to: 50_000, window }).await;
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    /// Whatever order points come in, however often, and whether they are folded or have expired, a
    /// query is right. It fails only if the retention may have cut its range.
    #[test]
    fn queries_agree_with_the_definitions(
        steps in prop::collection::vec(step(), 1..30),
        has_retention in prop::bool::weighted(0.7),
        is_sharded in any::<bool>(),
    ) {
        block_on(run_steps(steps, has_retention, is_sharded));
    }
}

#[test]
fn a_point_that_is_replaced_counts_once() {
    block_on(super::scenarios::a_late_point_replaces_another());
}
