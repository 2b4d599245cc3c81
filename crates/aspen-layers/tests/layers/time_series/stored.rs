//! The stored bytes of time series, pinned.

use aspen_core::{Key, KeyValueStore, MemoryStore, Value, WriteCommand};
use aspen_layers::time_series::{Aggregate, Query, Selector, TIMESTAMP_NS_MAX};

use super::support::{block_on, ingest, layer, points, series, small};
use crate::stores::stored;

/// Stores a collection as 0.1 did, whose series has lost the points before 1,000 or none.
async fn released_collection(store: &MemoryStore, state: Option<&str>) {
    let (registry, id) = (b"timeseries/0000000000000007\0", 9_u64.to_be_bytes());
    let of_series =
        |end: &str| [&b"timeseries/0000000000000007/0000000000000009\0"[..], &bytes(end)].concat();
    let mut entries = vec![
        (b"timeseries/\0nm".to_vec(), bytes("07fbd00700021400c80001")),
        ([&registry[..], b"s\x02cpu\0\x02host\0\x02a\0"].concat(), id.to_vec()),
        ([&registry[..], b"i", &id].concat(), bytes("036370750104686f73740161")),
        ([&registry[..], b"t\x02cpu\0\x02host\0\x02a\0", &id].concat(), Vec::new()),
    ];
    let kept = PINNED.iter().skip(usize::from(state.is_some()));
    entries.extend(kept.map(|(key, value)| (of_series(key), bytes(value))));
    entries.extend(state.map(|state| (of_series("68"), bytes(state))));
    for (key, value) in entries {
        let put =
            WriteCommand::Set { key: Key::new(key).unwrap(), value: Value::new(value).unwrap() };
        store.write(put).await.unwrap();
    }
}

#[test]
fn a_collection_of_0_1_is_read_before_and_after_its_first_write() {
    for state in [None, Some("0001fbd007020000")] {
        block_on(async {
            let (store, layer) = layer();
            released_collection(&store, state).await;
            let (metrics, cpu) = (layer.open("m").await.unwrap(), Selector::metric("cpu"));
            let aggregates = [Aggregate::Count, Aggregate::Sum, Aggregate::Percentile(100.0)];
            let query = Query::new(cpu.clone(), 0, 1_000).aggregates(aggregates);
            let before = stored(&store).await;
            for is_migrated in [false, true] {
                let found = metrics.query(&query).await.unwrap().remove(0).windows.remove(0).values;
                assert_eq!(found[..2], [Some(3.0), Some(2.5)]);
                assert!((found[2].unwrap() - 2.0).abs() < 0.03);
                let kept = metrics.points(&cpu, 0..1_000, 9).await.unwrap();
                assert_eq!(
                    kept.iter().map(|it| it.1.len()).sum::<usize>(),
                    3 * usize::from(state.is_none())
                );
                assert_eq!(stored(&store).await != before, is_migrated);
                ingest(&metrics, &series("a"), &points([(1_500, 4.0)])).await;
            }
            let late = ingest(&metrics, &series("a"), &points([(5, 7.0)])).await;
            metrics.fold_all().await.unwrap();
            let sum = metrics.query(&query).await.unwrap()[0].windows[0].values[1];
            assert_eq!((late, sum), if state.is_none() { (1, Some(8.5)) } else { (0, Some(2.5)) });
            assert_eq!(
                metrics.latest(&cpu).await.unwrap(),
                [(series("a"), points([(1_500, 4.0)])[0])]
            );
        });
    }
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
        // Behind the collection's id: bucket, retention, two roll-ups, percentiles, the mark.
        let entry = hex(of(b"m", b'n'));
        assert!(entry.ends_with("fbd00700021400c8000101"), "{entry}");
        let (id, mark) = of(b"\x02host\0\x02a\0", b's').split_at(8);
        assert_eq!(mark, [1]);
        assert_eq!(hex(of(id, b'i')), "036370750104686f73740161000000");
        assert_eq!(of(id, b't'), b"");
        assert_eq!(hex(of(b"", b'c')), PINNED_HEADER);
        assert_eq!(hex(of(b"\0\0\0\0", b'j')), "010000000000000000f03f");
        metrics.fold_all().await.unwrap();
        let head = stored(&store)
            .await
            .into_iter()
            .find(|(key, _)| key.as_bytes().ends_with(&[b"i", id].concat()));
        assert_eq!(
            hex(head.unwrap().1.as_bytes()),
            "036370750104686f73740161010a0a000000000000f03f0000"
        );
    });
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn bytes(hex: &str) -> Vec<u8> {
    data_encoding::HEXLOWER.decode(hex.as_bytes()).unwrap()
}

/// No retention at three levels, their three floors, and no series that has vanished.
const PINNED_HEADER: &str = concat!(
    "03000000",
    "03",
    "fdffff07c5a1d8ccf9",
    "fdffff07c5a1d8ccf9",
    "fdffff07c5a1d8ccf9",
    "00"
);

/// The points (5, 1), (12, 2) and (108, -0.5): one block; of each roll-up the sketches and the
/// summaries.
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
