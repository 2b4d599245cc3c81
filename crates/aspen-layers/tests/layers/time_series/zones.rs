//! Windows in time zones, and filled gaps.

use std::collections::BTreeMap;

use aspen_layers::time_series::{Aggregate, Fill, Query, Selector, TimeSeriesOptions};
use jiff::{Timestamp, ZonedDateTime};

use super::support::{block_on, ingest, layer, points, series, small};

const HOUR: i64 = 3_600_000_000_000;

type Windowing = fn(Query) -> Query;

/// Returns what all times in one window have in common.
type Label = fn(&ZonedDateTime) -> String;

#[test]
fn windows_follow_the_clocks_of_a_zone() {
    let kinds: [(Windowing, Label); 5] = [
        (|it| it.windows(HOUR), |it| it.strftime("%F %H %z").to_string()),
        (|it| it.windows(6 * HOUR), |it| format!("{} {}", it.date(), it.hour() / 6)),
        (|it| it.windows(24 * HOUR), |it| it.date().to_string()),
        (|it| it.windows(7 * 24 * HOUR), |it| it.strftime("%G %V").to_string()),
        (|it| it.calendar_months(1), |it| it.strftime("%Y %m").to_string()),
    ];
    block_on(async {
        let metrics = layer().1.create("m", TimeSeriesOptions::default()).await.unwrap();
        // In Sao Paulo, the clocks skipped a midnight in this period.
        let start = "2018-10-01T00:00:00Z".parse::<Timestamp>().unwrap().as_nanosecond() as i64;
        let times: Vec<i64> = (0..45 * 24 * 12).map(|n| start + n * HOUR / 12).collect();
        ingest(&metrics, &series("a"), &points(times.iter().map(|at| (*at, 1.0)))).await;
        for zone in ["UTC", "America/New_York", "America/Sao_Paulo", "Asia/Kathmandu"] {
            for (windowed, label) in kinds {
                let mut expected = BTreeMap::new();
                for at in &times {
                    let time = Timestamp::from_nanosecond((*at).into()).unwrap();
                    let label = label(&time.in_tz(zone).unwrap());
                    expected.entry(label).or_insert((*at, 0.0)).1 += 1.0;
                }
                let mut expected: Vec<(i64, f64)> = expected.into_values().collect();
                expected.sort_by_key(|(start, _)| *start);
                let query = Query::new(Selector::metric("cpu"), start, start + 9_000 * HOUR);
                let query = windowed(query).aggregates([Aggregate::Count]).in_zone(zone).unwrap();
                let found = metrics.query(&query).await.unwrap().remove(0).windows.into_iter();
                let found: Vec<_> = found.map(|it| (it.start_ns, it.values[0].unwrap())).collect();
                assert_eq!(found, expected, "{zone}");
            }
        }
    });
}

#[test]
fn gaps_are_filled() {
    block_on(async {
        let metrics = layer().1.create("m", small()).await.unwrap();
        ingest(&metrics, &series("a"), &points([(10, 3.0), (40, 9.0)])).await;
        let query = Query::new(Selector::metric("cpu"), 0, 60).windows(10);
        let query = query.aggregates([Aggregate::Max, Aggregate::Count]);
        for (fill, expected) in [
            (Fill::Null, [0, 3, 0, 0, 9, 0]),
            (Fill::Value(1.0), [1, 3, 1, 1, 9, 1]),
            (Fill::Previous, [0, 3, 3, 3, 9, 9]),
            (Fill::Linear, [0, 3, 5, 7, 9, 0]),
        ] {
            let found = metrics.query(&query.clone().fill(fill)).await.unwrap().remove(0).windows;
            let column = |at: usize| found.iter().map(|it| it.values[at]).collect::<Vec<_>>();
            assert_eq!(column(0), expected.map(|it| (it > 0).then_some(f64::from(it))), "{fill:?}");
            assert_eq!(column(1), [0, 1, 0, 0, 1, 0].map(|it| Some(f64::from(it))));
        }
        // The meter rises from 3 to 9, however its gaps are filled.
        let query = Query::new(Selector::metric("cpu"), 0, 90).windows(15).fill(Fill::Previous);
        let found = metrics.query(&query.aggregates([Aggregate::Increase])).await.unwrap();
        let total: f64 = found[0].windows.iter().filter_map(|window| window.values[0]).sum();
        assert!((total - 6.0).abs() < 1e-9, "{total}");
    });
}
