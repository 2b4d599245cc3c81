//! Selecting and grouping series by tags.

use aspen_layers::time_series::{
    Aggregate, Matcher, Point, PointBatch, Query, Selector, Series, TimeSeries,
};
use proptest::prelude::*;

use super::support::{block_on, layer, small};

/// Every combination of two tags, each absent or of two values, and one series of another metric.
fn all() -> Vec<Series> {
    let values = [None, Some(""), Some("x"), Some("x\0y")];
    let mut all = vec![Series::new("other", [("a", "x")]).unwrap()];
    for a in values {
        for b in values {
            let tags = [("a", a), ("b", b)].into_iter();
            let tags = tags.filter_map(|(tag, value)| value.map(|value| (tag, value)));
            all.push(Series::new("m", tags).unwrap());
        }
    }
    all
}

async fn filled() -> TimeSeries {
    let (_, layer) = layer();
    let collection = layer.create("tags", small()).await.unwrap();
    let mut batch = PointBatch::new();
    for (at, series) in all().iter().enumerate() {
        batch.push(series, Point::new(at as i64, 1.0)).unwrap();
    }
    collection.ingest(batch).await.unwrap();
    collection
}

fn matcher() -> impl Strategy<Value = Matcher> {
    let tag = || prop::sample::select(vec!["a".to_owned(), "b".to_owned(), "c".to_owned()]);
    let value = prop::sample::select(vec![String::new(), "x".to_owned(), "x\0y".to_owned()]);
    let values = prop::collection::btree_set(value, 0..3);
    let plain = prop_oneof![
        (tag(), values).prop_map(|(tag, values)| Matcher::In { tag, values }),
        tag().prop_map(|tag| Matcher::Exists { tag }),
    ];
    plain.prop_recursive(2, 4, 1, |inner| inner.prop_map(|it| Matcher::Not(Box::new(it))))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    /// The index of tags finds the series that match, and no others.
    #[test]
    fn selections_agree_with_matching_each_series(
        matchers in prop::collection::vec(matcher(), 0..4),
    ) {
        let selector = matchers.into_iter().fold(Selector::metric("m"), Selector::matching);
        let found = block_on(async { filled().await.series(&selector).await.unwrap() });
        let mut expected = all();
        expected.retain(|series| selector.matches(series));
        expected.sort();
        prop_assert_eq!(found, expected);
    }
}

#[test]
fn groups_have_a_value_for_each_tag() {
    block_on(async {
        let collection = filled().await;
        let query = Query::new(Selector::metric("m"), 0, 100).aggregates([Aggregate::Count]);
        let counts = async |query: &Query| -> Vec<(usize, Option<f64>)> {
            let groups = collection.query(query).await.unwrap();
            groups.iter().map(|group| (group.series, group.windows[0].values[0])).collect()
        };
        assert_eq!(counts(&query).await, [(16, Some(16.0))]);
        // Absent and empty are the same here.
        let by_a = query.clone().group_by(["a"]);
        assert_eq!(counts(&by_a).await, [(8, Some(8.0)), (4, Some(4.0)), (4, Some(4.0))]);
        assert_eq!(counts(&query.by_series()).await.len(), 16);
    });
}
