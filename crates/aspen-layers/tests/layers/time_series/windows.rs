//! Windows and aggregates of queries.

use aspen_layers::time_series::{
    Aggregate, Point, PointBatch, Query, Selector, Series, TimeSeriesOptions,
};

use super::support::{block_on, ingest, layer, points, series, small};

const SECOND: i64 = 1_000_000_000;
const MINUTE: i64 = 60 * SECOND;

#[test]
fn rates_of_several_series_add_up() {
    block_on(async {
        let (_, layer) = layer();
        let metrics = layer.create("m", TimeSeriesOptions::default()).await.unwrap();
        let counter = |host| Series::new("requests", [("host", host)]).unwrap();
        let mut batch = PointBatch::new();
        for n in 0..120 {
            let at = n * SECOND;
            batch.push(&counter("a"), Point::new(at, 10.0 * n as f64)).unwrap();
            // One that is reset in the second minute.
            batch.push(&counter("b"), Point::new(at, (n % 90) as f64)).unwrap();
        }
        metrics.ingest(batch).await.unwrap();
        let query = Query::new(Selector::metric("requests"), 0, 2 * MINUTE).windows(MINUTE);
        let query = query.aggregates([Aggregate::Rate]);
        let groups = metrics.query(&query).await.unwrap();
        let rates: Vec<f64> = groups[0].windows.iter().map(|it| it.values[0].unwrap()).collect();
        // At the reset the counter goes from 89 to 0 instead of 90. The last second has no end.
        assert_eq!(rates, [11.0, 10.0 + 58.0 / 59.0]);
    });
}

#[test]
fn the_first_and_last_windows_are_cut_by_the_query() {
    block_on(async {
        let (_, layer) = layer();
        let metrics = layer.create("m", small()).await.unwrap();
        ingest(&metrics, &series("a"), &points((0..300).map(|at| (at, 1.0)))).await;
        let query = Query::new(Selector::metric("cpu"), 55, 205).windows(100);
        let groups = metrics.query(&query.aggregates([Aggregate::Count])).await.unwrap();
        let windows = groups[0].windows.iter().map(|it| (it.start_ns, it.values[0].unwrap()));
        assert_eq!(windows.collect::<Vec<_>>(), [(55, 45.0), (100, 100.0), (200, 5.0)]);
    });
}

#[test]
fn percentiles_are_near_the_exact_ones_with_and_without_sketches() {
    block_on(async {
        let values = (0..1_000).map(|n| (n, f64::from((n * 7_919 % 1_000) as i32)));
        for percentiles in [true, false] {
            let (_, layer) = layer();
            let options = TimeSeriesOptions { percentiles, ..small() };
            let metrics = layer.create("m", options).await.unwrap();
            ingest(&metrics, &series("a"), &points(values.clone())).await;
            let query = Query::new(Selector::metric("cpu"), 0, 1_000);
            let asked = [0.0, 50.0, 99.0, 100.0].map(Aggregate::Percentile);
            let groups = metrics.query(&query.aggregates(asked)).await.unwrap();
            for (found, exact) in groups[0].windows[0].values.iter().zip([0.0, 499.0, 989.0, 999.0])
            {
                assert!((found.unwrap() - exact).abs() <= 0.0101 * exact, "{found:?} {exact}");
            }
        }
    });
}

#[test]
fn invalid_queries_say_why() {
    block_on(async {
        let (_, layer) = layer();
        let metrics = layer.create("m", small()).await.unwrap();
        let query = Query::new(Selector::metric("cpu"), 0, 100);
        for (query, name) in [
            (Query::new(Selector::metric("cpu"), i64::MIN, 0), "TIMESTAMP_NS_MAX"),
            (query.clone().windows(0), "WINDOW_NS_MAX"),
            (query.clone().aggregates([]), "aggregate"),
            (query.clone().aggregates([Aggregate::Count; 17]), "QUERY_AGGREGATES_MAX"),
            (query.clone().aggregates([Aggregate::Percentile(101.0)]), "percentile"),
        ] {
            let error = metrics.query(&query).await.unwrap_err().to_string();
            assert!(error.contains(name), "{error}");
        }
        let many = (0..100_001).map(|at| (at, 1.0));
        ingest(&metrics, &series("a"), &points(many)).await;
        let many = Query::new(Selector::metric("cpu"), 0, 200_000).windows(1);
        let error = metrics.query(&many).await.unwrap_err().to_string();
        assert!(error.contains("QUERY_WINDOWS_MAX"), "{error}");
    });
}
