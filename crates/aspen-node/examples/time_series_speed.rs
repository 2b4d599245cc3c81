//! Benchmark of time series in an embedded node: points ingested a second, and the time of averages
//! over all minutes. Prints a JSON object for each.
//!
//! `cargo run --release -p aspen-node --example time_series_speed -- [POINTS] [DIRECTORY]`

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::{KeyValueStore, runtime};
use aspen_layers::time_series::{
    Aggregate, Point, PointBatch, Query, Selector, Series, TimeSeries, TimeSeriesLayer,
    TimeSeriesOptions,
};
use aspen_node::NodeBuilder;
use aspen_txn::Database;

type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

const SECOND_NS: i64 = 1_000_000_000;
const MINUTE_NS: i64 = 60 * SECOND_NS;

/// Series in a batch, and points of each.
const SERIES: i64 = 10;
const POINTS: i64 = 1_000;

/// How often the averages are asked for.
const QUERIES: usize = 50;

#[tokio::main]
async fn main() -> Outcome<()> {
    let mut arguments = std::env::args().skip(1);
    let points: i64 = arguments.next().map_or(Ok(1_000_000), |points| points.parse())?;
    let dir = arguments.next().map_or_else(std::env::temp_dir, PathBuf::from);
    let dir = dir.join(format!("aspen-speed-{}", std::process::id()));
    let node = NodeBuilder::new(1, &dir).cookie("an example's secret").bootstrap().start().await?;
    node.wait_until_serving(Duration::from_secs(30)).await?;
    let measured = measure(node.store(), points).await;
    node.shutdown().await;
    std::fs::remove_dir_all(&dir)?;
    measured
}

async fn measure(store: Arc<dyn KeyValueStore>, points: i64) -> Outcome<()> {
    let layer = TimeSeriesLayer::new(&Database::new(store));
    let many = layer.create("many", TimeSeriesOptions::default()).await?;
    let latencies = ingest(&many, SERIES, points / SERIES).await?;
    report("ts-ingest", points, &latencies, points as f64);

    let one = layer.create("one", TimeSeriesOptions::default()).await?;
    ingest(&one, 1, points).await?;
    for (name, aggregate) in [("avg", Aggregate::Average), ("p99", Aggregate::Percentile(99.0))] {
        let query = Query::new(Selector::metric("m"), 0, points * SECOND_NS).windows(MINUTE_NS);
        let query = query.aggregates([aggregate]);
        let latencies = ask(&one, &query, points).await?;
        report(&format!("ts-rollup-{name}"), points, &latencies, latencies.len() as f64);
        let latencies = ask(&one, &query.from_points(), points).await?;
        report(&format!("ts-points-{name}"), points, &latencies, latencies.len() as f64);
    }
    Ok(())
}

/// Ingests points of some series, one a second of each, batch after batch; how long each took.
async fn ingest(into: &TimeSeries, series: i64, points: i64) -> Outcome<Vec<Duration>> {
    let name = |number: i64| Series::new("m", [("number", number.to_string())]);
    let names = (0..series).map(name).collect::<Result<Vec<_>, _>>()?;
    let (mut latencies, mut first) = (Vec::new(), 0);
    while first < points {
        let mut batch = PointBatch::new();
        for name in &names {
            let value = || (runtime::random_u64() % 10_000) as f64 / 100.0;
            let times = first..(first + POINTS * SERIES / series).min(points);
            let some: Vec<_> = times.map(|at| Point::new(at * SECOND_NS, value())).collect();
            batch.extend(name, &some)?;
        }
        let started = runtime::now();
        into.ingest(batch).await?;
        latencies.push(runtime::elapsed(started));
        first += POINTS * SERIES / series;
    }
    Ok(latencies)
}

/// Asks again and again; how long each answer took.
async fn ask(of: &TimeSeries, query: &Query, points: i64) -> Outcome<Vec<Duration>> {
    let mut latencies = Vec::new();
    for _ in 0..QUERIES {
        let started = runtime::now();
        let groups = of.query(query).await?;
        latencies.push(runtime::elapsed(started));
        let windows: usize = groups.iter().map(|group| group.windows.len()).sum();
        if windows as i64 != (points + 59) / 60 {
            return Err(format!("{windows} windows").into());
        }
    }
    Ok(latencies)
}

/// One row, in the fields of `aspen bench`.
fn report(workload: &str, points: i64, latencies: &[Duration], operations: f64) {
    let mut micros: Vec<u128> = latencies.iter().map(Duration::as_micros).collect();
    micros.sort_unstable();
    let at = |part: usize| micros.get(micros.len() * part / 100).copied().unwrap_or_default();
    let seconds = latencies.iter().sum::<Duration>().as_secs_f64();
    println!(
        "{{\"system\":\"aspen\",\"workload\":\"{workload}\",\"clients\":1,\"nodes\":1,\
         \"ops_per_s\":{:.1},\"p50_us\":{},\"p99_us\":{},\"max_us\":{},\"errors\":0,\
         \"points\":{points},\"embedded\":true}}",
        operations / seconds,
        at(50),
        at(99),
        micros.last().copied().unwrap_or_default(),
    );
}
