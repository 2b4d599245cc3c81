//! The stored bytes of time series, pinned.

use aspen_layers::time_series::TIMESTAMP_NS_MAX;

use super::support::{block_on, ingest, layer, points, series, small};
use crate::stores::stored;

#[test]
fn values_of_a_series_are_pinned() {
    block_on(async {
        let (store, layer) = layer();
        let metrics = layer.create("m", small()).await.unwrap();
        ingest(&metrics, &series("a"), &points([(5, 1.0), (12, 2.0), (108, -0.5)])).await;
        let all = stored(&store).await;
        // Ids are random, so of the key only what follows them: kind and time.
        let of_series = all.iter().filter_map(|(key, value)| {
            let zero = key.as_bytes().iter().position(|byte| *byte == 0)?;
            let is_series =
                key.as_bytes()[..zero].iter().filter(|byte| **byte == b'/').count() == 2;
            is_series.then(|| (hex(&key.as_bytes()[zero + 1..]), hex(value.as_bytes())))
        });
        let found: Vec<(String, String)> = of_series.collect();
        let found: Vec<_> =
            found.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
        assert_eq!(found, PINNED);
    });
}

#[test]
fn values_of_the_catalog_and_the_registry_are_pinned() {
    block_on(async {
        let (store, layer) = layer();
        let metrics = layer.create("m", small()).await.unwrap();
        ingest(&metrics, &series("a"), &points([(5, 1.0)])).await;
        let all = stored(&store).await;
        let of = |end: &[u8], kind: u8| {
            let found = all.iter().find(|(key, _)| {
                let zero = key.as_bytes().iter().position(|byte| *byte == 0).unwrap();
                key.as_bytes()[zero + 1] == kind && key.as_bytes().ends_with(end)
            });
            found.unwrap().1.as_bytes()
        };
        // Behind the collection's id: bucket, retention, two roll-ups, percentiles.
        let entry = hex(of(b"m", b'n'));
        assert!(entry.ends_with("fbd00700021400c80001"), "{entry}");
        let id = of(b"\x02host\0\x02a\0", b's');
        assert_eq!(hex(of(id, b'i')), "036370750104686f73740161");
        assert_eq!(of(id, b't'), b"");
    });
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// One block; of each roll-up the sketches and the summaries.
const PINNED: [(&str, &str); 6] = [
    ("628000000000000005", "0100030000000000000000053ff000000000000087612bffe0b2c057ff"),
    ("71000000000000000a8000000000000000", "010200000001fb409c0101000001fb629c01"),
    ("71000000000000000a8000000000000064", "01010001fb1d9c010000"),
    ("7100000000000000648000000000000000", "010200000002fb409c0122010101fb1d9c010000"),
    (
        "72000000000000000a8000000000000000",
        concat!(
            "010300",
            "01000000000000f03f000000000000f03f000000000000f03f",
            "0a000000000000f03f0a000000000000f03f0000000000000000",
            "01",
            "01000000000000004000000000000000400000000000000040",
            "18000000000000004018000000000000004000000000000000000a",
            "01000000000000e0bf000000000000e0bf000000000000e0bf",
            "d8000000000000e0bfd8000000000000e0bf0000000000000000",
        ),
    ),
    (
        "7200000000000000648000000000000000",
        concat!(
            "010200",
            "020000000000000840000000000000f03f0000000000000040",
            "0a000000000000f03f180000000000000040000000000000f03f",
            "01",
            "01000000000000e0bf000000000000e0bf000000000000e0bf",
            "d8000000000000e0bfd8000000000000e0bf0000000000000000",
        ),
    ),
];

#[test]
fn the_furthest_times_have_their_windows() {
    block_on(async {
        let (_, layer) = layer();
        let options = aspen_layers::time_series::TimeSeriesOptions::default();
        let metrics = layer.create("m", options).await.unwrap();
        let end = TIMESTAMP_NS_MAX;
        ingest(&metrics, &series("a"), &points([(-end, 1.0), (0, 2.0), (end, 3.0)])).await;
        let selector = aspen_layers::time_series::Selector::metric("cpu");
        let query = aspen_layers::time_series::Query::new(selector, -end, end);
        let query = query.aggregates([aspen_layers::time_series::Aggregate::Sum]);
        for query in [query.clone(), query.from_points()] {
            let groups = metrics.query(&query).await.unwrap();
            assert_eq!(groups[0].windows[0].values, [Some(3.0)]);
        }
    });
}
