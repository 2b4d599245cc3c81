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
    for (at, value) in [(5, 1.0), (65, 2.0), (67, 3.0), (5, 10.0), (61, 4.0)] {
        let mut batch = PointBatch::new();
        batch.push(&series, Point::new(at * second, value)).unwrap();
        metrics.ingest(batch).await.unwrap();
    }
    let query = Query::new(Selector::metric("cpu"), 0, 3_600 * second);
    let query = query.aggregates([Aggregate::Count, Aggregate::Sum, Aggregate::First]);
    for query in [query.clone(), query.clone().from_points()] {
        let groups = metrics.query(&query).await.unwrap();
        assert_eq!(groups[0].windows[0].values, [Some(4.0), Some(19.0), Some(10.0)]);
    }
}
