//! Points that arrive one at a time: appended, and in the caller's transaction.

use std::sync::Arc;

use aspen_core::runtime;
use aspen_layers::time_series::{
    Aggregate, Point, PointBatch, Query, Selector, TimeSeries, TimeSeriesLayer,
};
use futures_util::future::join_all;

use super::support::{Flaky, ingest, layer, points, series, small};
use crate::stores::{Yielding, database_over, sharded};

fn event(at_ns: i64) -> PointBatch {
    let mut batch = PointBatch::new();
    batch.append(&series("a"), Point::new(at_ns, 1.0)).unwrap();
    batch
}

/// Returns the stored times, and checks the roll-ups against the points.
async fn times(metrics: &TimeSeries) -> Vec<i64> {
    let query = Query::new(Selector::metric("cpu"), 0, 10_000).aggregates([Aggregate::Count]);
    assert_eq!(metrics.query(&query).await, metrics.query(&query.clone().from_points()).await);
    let found = metrics.points(&Selector::metric("cpu"), 0..10_000, usize::MAX).await.unwrap();
    found.into_iter().flat_map(|(_, points)| points).map(|point| point.at_ns).collect()
}

#[tokio::test]
async fn concurrent_events_replace_nothing() {
    let metrics = layer().1.create("m", small()).await.unwrap();
    ingest(&metrics, &series("a"), &points([(7, 2.0)])).await;
    let write = |metrics: TimeSeries| runtime::spawn(async move { metrics.ingest(event(0)).await });
    for ingested in join_all((0..200).map(|_| write(metrics.clone()))).await {
        assert_eq!(ingested.unwrap().unwrap().points, 1);
    }
    assert_eq!(times(&metrics).await, Vec::from_iter(0..201));
    metrics.fold_all().await.unwrap();
    assert_eq!(times(&metrics).await, Vec::from_iter(0..201));
}

#[tokio::test]
async fn only_points_of_a_deleted_time_are_left_out() {
    let metrics = layer().1.create("m", small()).await.unwrap();
    metrics.ingest(event(0)).await.unwrap();
    metrics.set_retention(Some(1_000)).await.unwrap();
    metrics.expire(5_000).await.unwrap();
    let writes = [0, 5_000, 1 << 50, -(1 << 50)].map(|at_ns| metrics.ingest(event(at_ns)));
    let too_old = join_all(writes).await.into_iter().map(|ingested| ingested.unwrap().too_old);
    assert_eq!(too_old.collect::<Vec<_>>(), [1, 0, 0, 1]);
}

#[tokio::test]
async fn an_event_is_not_repeated_after_an_unknown_outcome() {
    let layer = TimeSeriesLayer::new(&database_over(Arc::new(Flaky::new(3))));
    let (metrics, mut failures) = (layer.create("m", small()).await.unwrap(), 0);
    for number in 0..50 {
        failures += usize::from(metrics.ingest(event(number * 10)).await.is_err());
    }
    let times = times(&metrics).await;
    assert!(failures > 0 && times.len() >= 50 - failures);
    assert!(times.iter().all(|at_ns| at_ns % 10 == 0), "{times:?}");
}

#[tokio::test]
async fn points_commit_with_their_transaction() {
    for database in [database_over(Arc::<Yielding>::default()), sharded().1] {
        let metrics =
            TimeSeriesLayer::new(&database).with_clock(|| 0).create("m", small()).await.unwrap();
        for commits in [false, true] {
            let tx = database.begin();
            for ingested in join_all((0..3).map(|_| metrics.ingest_in(&tx, event(5)))).await {
                assert_eq!(ingested.unwrap().points, 1);
            }
            assert_eq!(metrics.all_series().await.unwrap(), []);
            if commits {
                tx.commit().await.unwrap();
            }
        }
        assert_eq!(times(&metrics).await, [5, 6, 7]);

        metrics.set_retention(Some(1_000)).await.unwrap();
        metrics.expire(5_000).await.unwrap();
        let tx = database.begin();
        let error = metrics.ingest_in(&tx, event(5)).await.unwrap_err();
        assert!(error.to_string().contains("retention"), "{error}");
        assert!(tx.commit().await.is_err());

        metrics.drop_series(&Selector::metric("cpu")).await.unwrap();
        database.run(async |tx| metrics.ingest_in(&tx, event(9)).await).await.unwrap();
        assert_eq!(times(&metrics).await, [9]);
    }
}
