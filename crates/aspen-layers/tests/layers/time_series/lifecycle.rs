//! The life cycle of collections and series.

use aspen_core::ErrorKind;
use aspen_layers::time_series::{
    Aggregate, Expired, Query, RollupOptions, Selector, TimeSeriesError, TimeSeriesOptions,
};

use super::support::{block_on, ingest, layer, points, series, small};
use crate::stores::stored;

#[test]
fn collections_are_created_once_listed_and_removed() {
    block_on(async {
        let (store, layer) = layer();
        let first = layer.create("b", small()).await.unwrap();
        layer.create("a", small()).await.unwrap();
        let again = layer.create("b", small()).await.unwrap_err();
        assert_eq!(again, TimeSeriesError::Exists { name: "b".to_owned() });
        assert_eq!(layer.list().await.unwrap(), ["a", "b"]);
        ingest(&first, &series("x"), &points((0..5_000).map(|at| (at, 1.0)))).await;

        layer.remove("b").await.unwrap();
        assert_eq!(layer.list().await.unwrap(), ["a"]);
        assert_eq!(layer.open("b").await.unwrap_err().kind(), ErrorKind::Conflict);
        assert_eq!(layer.remove("b").await.unwrap_err().kind(), ErrorKind::Conflict);
        // The other collection's entry and header stay.
        assert_eq!(stored(&store).await.len(), 2);
        // An open handle cannot write to it any more.
        let mut batch = aspen_layers::time_series::PointBatch::new();
        batch.extend(&series("x"), &points([(0, 1.0)])).unwrap();
        let error = first.ingest(batch).await.unwrap_err();
        assert_eq!(error, TimeSeriesError::Missing { name: "b".to_owned() });
        assert_eq!(stored(&store).await.len(), 2);

        let second = layer.create("b", small()).await.unwrap();
        assert_eq!(second.all_series().await.unwrap(), []);
        ingest(&second, &series("x"), &points([(0, 1.0)])).await;
        assert_eq!(second.all_series().await.unwrap(), [series("x")]);
    });
}

#[test]
fn ingesting_into_a_dropped_series_begins_a_new_one() {
    block_on(async {
        let (_, layer) = layer();
        let metrics = layer.create("m", small()).await.unwrap();
        let other = layer.open("m").await.unwrap();
        for host in ["a", "b"] {
            ingest(&metrics, &series(host), &points((0..3_000).map(|at| (at, 1.0)))).await;
        }
        let a = Selector::metric("cpu").with("host", "a");
        assert_eq!(other.drop_series(&a).await.unwrap(), 1);
        assert_eq!(other.all_series().await.unwrap(), [series("b")]);
        // This handle still has the old id in its cache.
        ingest(&metrics, &series("a"), &points([(7, 2.0)])).await;
        let found = metrics.points(&Selector::metric("cpu"), 0..10_000, 10).await.unwrap();
        assert_eq!((found[0].1.len(), found[1].1.len()), (1, 10));
        assert_eq!(other.drop_series(&a).await.unwrap(), 1);
    });
}

fn kept(points: i64, rollup: i64) -> TimeSeriesOptions {
    let rollup = RollupOptions { width_ns: 100, retention_ns: Some(rollup) };
    TimeSeriesOptions { retention_ns: Some(points), rollups: vec![rollup], ..small() }
}

#[test]
fn old_points_are_deleted_by_bucket_and_roll_ups_later() {
    block_on(async {
        let (store, layer) = layer();
        let metrics = layer.create("m", kept(2_000, 10_000)).await.unwrap();
        let host = series("a");
        ingest(&metrics, &host, &points((0..10_000).map(|at| (at, 1.0)))).await;
        assert_eq!(metrics.expire(1_500).await.unwrap(), Expired::default());
        let expired = metrics.expire(9_999).await.unwrap();
        assert_eq!((expired.series, expired.keys), (1, 7));
        let query = Query::new(Selector::metric("cpu"), 0, 10_000).aggregates([Aggregate::Count]);
        let count = async || metrics.query(&query).await.map(|it| it[0].windows[0].values[0]);
        assert_eq!(count().await, Ok(Some(10_000.0)));
        let short = metrics.query(&query.clone().from_points()).await.unwrap_err();
        assert!(short.to_string().contains("would be incomplete"), "{short}");
        // A point that is too late would replace a roll-up of a hundred points by one of one.
        let mut batch = aspen_layers::time_series::PointBatch::new();
        batch.extend(&host, &points([(6_999, 5.0), (7_000, 5.0)])).unwrap();
        let ingested = metrics.ingest(batch).await.unwrap();
        assert_eq!((ingested.points, ingested.too_old), (1, 1));
        assert_eq!(count().await, Ok(Some(10_000.0)));

        metrics.expire(30_000).await.unwrap();
        assert_eq!(count().await.unwrap_err().kind(), ErrorKind::Invalid);
        assert_eq!(metrics.all_series().await.unwrap(), []);
        // The catalog's entry, the header, and the metric's last id.
        assert_eq!(stored(&store).await.len(), 3);
    });
}

#[test]
fn retention_can_change_and_deleted_points_stay_deleted() {
    block_on(async {
        let (_, layer) = layer();
        let metrics = layer.create("m", kept(2_000, 10_000)).await.unwrap();
        ingest(&metrics, &series("a"), &points((0..10_000).map(|at| (at, 1.0)))).await;
        metrics.expire(9_999).await.unwrap();
        let error = layer.set_retention("m", Some(5_000), &[Some(1)]).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Invalid);
        assert!(layer.set_retention("m", None, &[]).await.is_err());
        let metrics = layer.set_retention("m", None, &[None]).await.unwrap();
        assert_eq!(metrics.expire(100_000).await.unwrap(), Expired::default());
        assert_eq!(layer.open("m").await.unwrap().options().retention_ns, None);
        ingest(&metrics, &series("a"), &points([(10, 1.0)])).await;
        let found = metrics.points(&Selector::metric("cpu"), 0..7_000, 10).await.unwrap();
        assert_eq!(found, []);
    });
}

/// A handle must not delete by the retention of the time when it was opened.
#[test]
fn an_old_handle_uses_the_present_retention() {
    block_on(async {
        let (_, layer) = layer();
        let old = layer.create("m", kept(2_000, 10_000)).await.unwrap();
        ingest(&old, &series("a"), &points((0..10_000).map(|at| (at, 1.0)))).await;
        layer.set_retention("m", None, &[None]).await.unwrap();
        assert_eq!(old.expire(100_000).await.unwrap(), Expired::default());
        layer.set_retention("m", Some(2_000), &[None]).await.unwrap();
        assert_eq!(old.expire(9_999).await.unwrap().series, 1);
        // The handle does not touch another collection of the same name.
        layer.remove("m").await.unwrap();
        layer.create("m", kept(1_000, 1_000)).await.unwrap();
        let error = old.expire(9_999).await.unwrap_err();
        assert_eq!(error, TimeSeriesError::Missing { name: "m".to_owned() });
    });
}

/// The roll-up of a late point that is left out must not be recomputed: its narrower windows may be
/// deleted, and its percentiles would be lost.
#[test]
fn a_point_that_is_too_late_leaves_the_roll_ups_of_its_time_alone() {
    block_on(async {
        let (_, layer) = layer();
        let rollup = |width_ns, kept| RollupOptions { width_ns, retention_ns: Some(kept) };
        let rollups = vec![rollup(10, 900), rollup(100, 2_500)];
        let options = TimeSeriesOptions { retention_ns: Some(500), rollups, ..small() };
        let metrics = layer.create("m", options).await.unwrap();
        let host = series("a");
        ingest(&metrics, &host, &points([(1_000, 3.0)])).await;
        metrics.expire(2_900).await.unwrap();
        assert_eq!(ingest(&metrics, &host, &points([(1_000, 5.0), (2_000, 5.0)])).await, 1);
        let query = Query::new(Selector::metric("cpu"), 0, 2_000);
        let query = query.aggregates([Aggregate::Max, Aggregate::Percentile(100.0)]);
        let groups = metrics.query(&query).await.unwrap();
        assert_eq!(groups[0].windows[0].values, [Some(3.0), Some(3.0)]);
    });
}

#[test]
fn an_increase_fails_if_the_point_before_its_range_is_gone() {
    block_on(async {
        let options = TimeSeriesOptions { retention_ns: Some(3_000), rollups: vec![], ..small() };
        let metrics = layer().1.create("m", options).await.unwrap();
        ingest(&metrics, &series("a"), &points([(0, 0.0), (9_000, 900.0), (10_000, 1_000.0)]))
            .await;
        let query =
            Query::new(Selector::metric("cpu"), 8_000, 11_000).aggregates([Aggregate::Increase]);
        assert_eq!(metrics.query(&query).await.unwrap()[0].windows[0].values, [Some(200.0)]);
        metrics.expire(10_000).await.unwrap();
        let error = metrics.query(&query).await.unwrap_err().to_string();
        assert!(error.contains("would be incomplete"), "{error}");
    });
}
