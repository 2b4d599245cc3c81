//! Random operations, compared with a simple model.

use std::collections::BTreeMap;

use aspen_layers::time_series::{
    Aggregate, Group, PointBatch, Query, RollupOptions, Selector, Series, TimeSeries,
    TimeSeriesOptions,
};
use proptest::prelude::*;

use super::support::{block_on, layer, points, series, small};

const ALL: [Aggregate; 9] = [
    Aggregate::Count,
    Aggregate::Sum,
    Aggregate::Average,
    Aggregate::Min,
    Aggregate::Max,
    Aggregate::First,
    Aggregate::Last,
    Aggregate::Rate,
    Aggregate::Percentile(50.0),
];

/// A step of a random test.
#[derive(Clone, Debug)]
enum Step {
    /// Points of two series.
    Ingest(Vec<(bool, i64, i32)>),
    /// A long run of points at equal distances, which fills blocks.
    Run {
        from: i64,
        step: i64,
        count: i64,
        value: i32,
    },
    Query {
        from: i64,
        to: i64,
        window: Option<i64>,
    },
    Expire {
        now: i64,
    },
}

/// Times over some buckets, also before the epoch.
const TIMES: std::ops::Range<i64> = -1_500..4_000;

fn step() -> impl Strategy<Value = Step> {
    let point = (any::<bool>(), TIMES, -50..50);
    let run = (TIMES, prop::sample::select(vec![1_i64, 2, 7]), 1..1_300_i64, -50..50);
    let window = prop::sample::select(vec![None, Some(10), Some(15), Some(100), Some(700)]);
    prop_oneof![
        4 => prop::collection::vec(point, 0..40).prop_map(Step::Ingest),
        1 => run.prop_map(|(from, step, count, value)| Step::Run { from, step, count, value }),
        4 => (TIMES, TIMES, window).prop_map(|(from, to, window)| Step::Query { from, to, window }),
        1 => (TIMES.start..TIMES.end + 3_000).prop_map(|now| Step::Expire { now }),
    ]
}

/// The expected contents of a collection.
#[derive(Default)]
struct Model {
    /// All points that were ever ingested.
    points: BTreeMap<Series, BTreeMap<i64, f64>>,
    /// The floors of points, and of both roll-ups, and from when on each series has them.
    floors: BTreeMap<Series, [i64; 3]>,
}

const KEPT: [i64; 3] = [500, 900, 2_500];

fn options() -> TimeSeriesOptions {
    let rollup = |width_ns, kept| RollupOptions { width_ns, retention_ns: Some(kept) };
    TimeSeriesOptions {
        retention_ns: Some(KEPT[0]),
        rollups: vec![rollup(10, KEPT[1]), rollup(100, KEPT[2])],
        ..small()
    }
}

impl Model {
    fn ingest(&mut self, series: &Series, at: i64, value: f64) {
        let floor = self.floors.entry(series.clone()).or_insert([i64::MIN; 3])[0];
        let points = self.points.entry(series.clone()).or_default();
        if at >= floor {
            points.insert(at, value);
        }
    }

    fn expire(&mut self, now: i64) {
        for floors in self.floors.values_mut() {
            for (floor, kept) in floors.iter_mut().zip(KEPT) {
                *floor = (*floor).max((now - kept).div_euclid(1_000) * 1_000);
            }
        }
    }

    /// The windows of a query, of each series or of all together, by brute force.
    fn windows(&self, query: (i64, i64, Option<i64>)) -> BTreeMap<Series, Windows> {
        let of = |(series, points): (&Series, &BTreeMap<i64, f64>)| {
            let readable = readable(query, self.floors[series]);
            let points = points.iter().filter(|(at, _)| readable.iter().any(|r| r.contains(at)));
            let mut windows = Windows::new();
            for (at, value) in points {
                let start = query.2.map_or(query.0, |window| at.div_euclid(window) * window);
                windows.entry(start.max(query.0)).or_default().push((*at, *value));
            }
            (series.clone(), windows)
        };
        self.points.iter().map(of).collect()
    }
}

type Windows = BTreeMap<i64, Vec<(i64, f64)>>;

/// The times of a query that can be answered: of points that are kept, and of whole windows of
/// roll-ups that are kept and divide those of the query.
fn readable(
    (from, to, window): (i64, i64, Option<i64>),
    floors: [i64; 3],
) -> Vec<std::ops::Range<i64>> {
    let whole = |width: i64, floor: i64| {
        let fits = window.is_none_or(|window| window % width == 0);
        let start = from.max(floor);
        let start = -((-start).div_euclid(width) * width);
        (start..to.div_euclid(width) * width, fits)
    };
    let rollups = [whole(10, floors[1].max(-9_000)), whole(100, floors[2].max(-9_000))];
    let rollups = rollups.into_iter().filter(|(_, fits)| *fits).map(|(range, _)| range);
    rollups.chain(std::iter::once(from.max(floors[0])..to)).collect()
}

fn rate(points: &[(i64, f64)]) -> Option<f64> {
    let rise = |pair: &[(i64, f64)]| {
        let (before, after) = (pair[0].1, pair[1].1);
        if after < before { after } else { after - before }
    };
    let seconds = (points.last()?.0 - points[0].0) as f64 / 1e9;
    (points.len() > 1).then(|| points.windows(2).map(rise).sum::<f64>() / seconds)
}

fn close(found: Option<f64>, expected: Option<f64>) -> bool {
    match (found, expected) {
        (Some(found), Some(expected)) => (found - expected).abs() <= 1e-9 * (1.0 + expected.abs()),
        (found, expected) => found == expected,
    }
}

fn check_window(points: &[(i64, f64)], values: &[Option<f64>]) {
    let numbers = || points.iter().map(|(_, value)| *value);
    let sum: f64 = numbers().sum();
    let expected = [
        Some(points.len() as f64),
        Some(sum),
        Some(sum / points.len() as f64),
        numbers().min_by(f64::total_cmp),
        numbers().max_by(f64::total_cmp),
        points.first().map(|(_, value)| *value),
        points.last().map(|(_, value)| *value),
        rate(points),
    ];
    for ((aggregate, found), expected) in ALL.iter().zip(values).zip(expected) {
        assert!(close(*found, expected), "{aggregate:?}: {found:?} is not {expected:?}");
    }
    let mut sorted: Vec<f64> = numbers().collect();
    sorted.sort_by(f64::total_cmp);
    let (median, found) = (sorted[(sorted.len() - 1) / 2], values[8].unwrap());
    assert!((found - median).abs() <= 0.0101 * median.abs(), "{found} is not {median}");
}

fn check_groups(model: &Model, query: (i64, i64, Option<i64>), groups: &[Group]) {
    let expected = model.windows(query);
    assert_eq!(groups.len(), expected.len());
    for (series, windows) in expected {
        let tags: Vec<_> = series.tags().clone().into_iter().collect();
        let group = groups.iter().find(|group| group.tags == tags).unwrap();
        let starts: Vec<i64> = group.windows.iter().map(|window| window.start_ns).collect();
        assert_eq!(starts, windows.keys().copied().collect::<Vec<_>>());
        for (window, points) in group.windows.iter().zip(windows.values()) {
            check_window(points, &window.values);
        }
    }
}

async fn check(metrics: &TimeSeries, model: &Model, query: (i64, i64, Option<i64>)) {
    let (from, to, window) = query;
    let asked = Query::new(Selector::metric("cpu"), from, to).aggregates(ALL).by_series();
    let asked = match window {
        Some(width) => asked.windows(width),
        None => asked,
    };
    check_groups(model, query, &metrics.query(&asked).await.unwrap());
    let found = metrics.points(&Selector::metric("cpu"), from..to, usize::MAX).await.unwrap();
    for (series, expected) in &model.points {
        let from = from.max(model.floors[series][0]);
        let expected = expected.range(from.min(to)..to).map(|(at, value)| (*at, *value));
        let of_series = found.iter().find(|(found, _)| found == series);
        let of_series = of_series.map(|(_, points)| points.clone()).unwrap_or_default();
        assert_eq!(of_series, points(expected));
    }
}

async fn run_steps(steps: Vec<Step>, options: TimeSeriesOptions) {
    let (_, layer) = layer();
    let metrics = layer.create("m", options).await.unwrap();
    let (mut model, series) = (Model::default(), [series("a"), series("b")]);
    for step in steps {
        match step {
            Step::Ingest(points) => {
                let points = points.into_iter();
                let all = points.map(|(of, at, value)| (&series[usize::from(of)], at, value));
                ingest_into_both(&metrics, &mut model, all).await;
            }
            Step::Run { from, step, count, value } => {
                let all = (0..count).map(|n| (&series[0], from + n * step, value + n as i32));
                ingest_into_both(&metrics, &mut model, all).await;
            }
            Step::Query { from, to, window } => check(&metrics, &model, (from, to, window)).await,
            Step::Expire { now } => {
                metrics.expire(now).await.unwrap();
                if metrics.options().retention_ns.is_some() {
                    model.expire(now);
                }
            }
        }
    }
    for window in [None, Some(10), Some(100), Some(700)] {
        check(&metrics, &model, (-2_000, 30_000, window)).await;
    }
}

async fn ingest_into_both<'a>(
    metrics: &TimeSeries,
    model: &mut Model,
    points: impl Iterator<Item = (&'a Series, i64, i32)>,
) {
    let mut batch = PointBatch::new();
    for (series, at, value) in points {
        let value = f64::from(value);
        batch.push(series, aspen_layers::time_series::Point::new(at, value)).unwrap();
        model.ingest(series, at, value);
    }
    metrics.ingest(batch).await.unwrap();
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    /// Whatever order points come in and however often, every query over windows, from roll-ups
    /// and from points, returns what brute force finds.
    #[test]
    fn queries_agree_with_brute_force(steps in prop::collection::vec(step(), 1..25)) {
        block_on(run_steps(steps, small()));
    }

    /// The same while old points and roll-ups are deleted, which late points must not harm.
    #[test]
    fn queries_agree_while_old_points_are_deleted(steps in prop::collection::vec(step(), 1..25)) {
        block_on(run_steps(steps, options()));
    }
}

#[test]
fn a_point_that_is_replaced_counts_once() {
    block_on(super::scenarios::a_late_point_replaces_another());
}
