//! Reads of several series return one state, while points and series are added.

use std::time::Duration;

use aspen_core::runtime;
use aspen_layers::time_series::{Aggregate, Query, Selector, TimeSeries, TimeSeriesLayer};
use aspen_txn::Database;

use super::support::{block_on, ingest, points, series, small};
use crate::shards::fast_and_slow;

/// Reads the number of points of each series, while a writer adds to the series in turn.
fn assert_one_state(read_counts: impl AsyncFn(&TimeSeries) -> Vec<usize>) {
    // With 18 series, the snapshot covers the whole collection.
    for (shards, hosts) in [(1, 3), (4, 3), (4, 18)] {
        block_on(async {
            let [fast, slow] =
                fast_and_slow(shards).map(|store| TimeSeriesLayer::new(&Database::new(store)));
            let written = fast.create("m", small()).await.unwrap();
            let read = slow.open("m").await.unwrap();
            let writing = async {
                for turn in 0..120 {
                    let host = series(&format!("{:02}", turn % hosts));
                    ingest(&written, &host, &points([(turn as i64, 1.0)])).await;
                    runtime::sleep(Duration::from_millis(8)).await;
                }
            };
            let reading = async |after_ms| {
                runtime::sleep(Duration::from_millis(after_ms)).await;
                let mut counts = read_counts(&read).await;
                counts.resize(hosts, 0);
                let total: usize = counts.iter().sum();
                let expected = (0..hosts).map(|host| (host..total).step_by(hosts).count());
                assert!(total > 0);
                assert_eq!(counts, expected.collect::<Vec<_>>(), "{shards} shards");
            };
            tokio::join!(writing, reading(1), reading(200));
        });
    }
}

#[test]
fn points_come_from_one_state() {
    assert_one_state(async |metrics| {
        let found = metrics.points(&Selector::metric("cpu"), 0..1_000, usize::MAX).await.unwrap();
        found.iter().map(|(_, points)| points.len()).collect()
    });
}

#[test]
fn aggregates_come_from_one_state() {
    assert_one_state(async |metrics| {
        let query = Query::new(Selector::metric("cpu"), 0, 1_000).aggregates([Aggregate::Count]);
        let groups = metrics.query(&query.by_series()).await.unwrap();
        let counts = groups.iter().map(|group| group.windows.first()?.values[0]);
        counts.map(|count| count.unwrap_or_default() as usize).collect()
    });
}
