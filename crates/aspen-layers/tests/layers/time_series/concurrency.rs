//! Several writers at once, over a store that loses answers.

use std::sync::Arc;

use aspen_layers::time_series::{Aggregate, Query, Selector, TimeSeriesLayer};
use futures_util::future::join_all;

use super::support::{Flaky, block_on, ingest, points, series, small};
use crate::stores::database_over;

/// Writers of overlapping points, each of which may be applied twice or after an error: in the end
/// every point is there once and the roll-ups count what is there.
#[test]
fn writers_at_once_and_lost_answers_leave_every_point_once() {
    for seed in 1..10 {
        block_on(async move {
            let store = Arc::new(Flaky::new(seed));
            let database = database_over(store);
            let layer = TimeSeriesLayer::new(&database);
            let metrics = layer.create("m", small()).await.unwrap();
            let writers = (0..4).map(|writer| {
                // Writers of one layer share what they know of the series.
                let layer =
                    if writer < 2 { layer.clone() } else { TimeSeriesLayer::new(&database) };
                async move {
                    let metrics = layer.open("m").await.unwrap();
                    for round in 0..4 {
                        let times = (0..30).map(|n| (n * 7 + writer * 11 + round * 50, 1.0));
                        ingest(&metrics, &series("a"), &points(times)).await;
                        metrics.fold_all().await.unwrap();
                    }
                }
            });
            join_all(writers).await;
            let selector = Selector::metric("cpu");
            let found = metrics.points(&selector, 0..1_000, usize::MAX).await.unwrap();
            let expected: std::collections::BTreeSet<i64> = (0..4)
                .flat_map(|writer| (0..4).map(move |round| writer * 11 + round * 50))
                .flat_map(|from| (0..30).map(move |n| from + n * 7))
                .collect();
            assert_eq!(found[0].1.len(), expected.len(), "seed {seed}");
            let query = Query::new(selector, 0, 1_000).aggregates([Aggregate::Count]).windows(100);
            let rolled = metrics.query(&query).await.unwrap();
            assert_eq!(rolled, metrics.query(&query.from_points()).await.unwrap(), "seed {seed}");
        });
    }
}

#[test]
fn a_series_that_all_writers_begin_at_once_is_registered_once() {
    block_on(async {
        let database = database_over(Arc::new(Flaky::new(7)));
        let layer = TimeSeriesLayer::new(&database);
        layer.create("m", small()).await.unwrap();
        let writers = (0..8).map(|writer| {
            let layer = TimeSeriesLayer::new(&database);
            async move {
                let metrics = layer.open("m").await.unwrap();
                ingest(&metrics, &series("a"), &points([(writer, 1.0)])).await;
            }
        });
        join_all(writers).await;
        let metrics = layer.open("m").await.unwrap();
        assert_eq!(metrics.all_series().await.unwrap(), [series("a")]);
        let found = metrics.points(&Selector::metric("cpu"), 0..10, 100).await.unwrap();
        assert_eq!(found[0].1.len(), 8);
    });
}
