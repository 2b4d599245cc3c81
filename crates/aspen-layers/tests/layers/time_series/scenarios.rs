//! Scenarios that the simulator runs as well.

use std::sync::Arc;

use aspen_core::MemoryStore;
use aspen_layers::time_series::{
    Aggregate, Point, PointBatch, Query, Selector, Series, TimeSeriesLayer, TimeSeriesOptions,
};
use aspen_txn::Database;

/// Roll-ups agree with the points, also when a late point replaces an earlier one: a roll-up that
/// merely added it would count it twice.
pub(crate) async fn a_late_point_replaces_another() {
    let layer = TimeSeriesLayer::new(&Database::new(Arc::new(MemoryStore::new())));
    let metrics = layer.create("m", TimeSeriesOptions::default()).await.unwrap();
    let (series, second) = (Series::new("cpu", [("host", "a")]).unwrap(), 1_000_000_000);
    for (seconds, value) in [(0..600, 1.0), (5..6, 10.0)] {
        let mut batch = PointBatch::new();
        seconds.for_each(|at| batch.push(&series, Point::new(at * second, value)).unwrap());
        metrics.ingest(batch).await.unwrap();
    }
    metrics.fold_all().await.unwrap();
    let query = Query::new(Selector::metric("cpu"), 0, 3_600 * second);
    let query = query.aggregates([Aggregate::Count, Aggregate::Sum, Aggregate::Max]);
    for query in [query.clone(), query.clone().from_points()] {
        let groups = metrics.query(&query).await.unwrap();
        assert_eq!(groups[0].windows[0].values, [Some(600.0), Some(609.0), Some(10.0)]);
    }
}
