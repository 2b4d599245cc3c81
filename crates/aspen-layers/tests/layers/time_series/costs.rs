//! What points cost to write, to keep and to find.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};

use aspen_core::{
    KeyRange, KeyValue, KeyValueStore, MemoryStore, ReadError, ReadReply, ReadRequest, ScanPage,
    ScanRequest, ShardId, TransactionOutcome, WriteCommand, WriteError, codec,
};
use aspen_layers::time_series::{
    Aggregate, Point, PointBatch, Query, Selector, TimeSeries, TimeSeriesLayer, TimeSeriesOptions,
};
use async_trait::async_trait;

use super::support::{block_on, ingest, layer, points, series};
use crate::stores::{database_over, stored};

const SECOND: i64 = 1_000_000_000;
const DAY: i64 = 86_400 * SECOND;

#[derive(Default)]
struct Metered {
    store: MemoryStore,
    requests: AtomicUsize,
    bytes_read: AtomicUsize,
    bytes_written: AtomicUsize,
}

impl Metered {
    fn note(&self, bytes: &AtomicUsize, more: usize) {
        self.requests.fetch_add(1, Ordering::Relaxed);
        bytes.fetch_add(more, Ordering::Relaxed);
    }

    /// Returns the requests, the bytes read and the bytes written since the last call.
    fn take(&self) -> [usize; 3] {
        [&self.requests, &self.bytes_read, &self.bytes_written]
            .map(|it| it.swap(0, Ordering::Relaxed))
    }
}

#[async_trait]
impl KeyValueStore for Metered {
    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        let reply = self.store.read(request).await?;
        self.note(&self.bytes_read, reply.values.iter().flatten().map(KeyValue::len_bytes).sum());
        Ok(reply)
    }

    async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        let page = self.store.scan(request).await?;
        self.note(&self.bytes_read, page.entries.iter().map(KeyValue::len_bytes).sum());
        Ok(page)
    }

    async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError> {
        self.note(&self.bytes_written, codec::encoded_len(&command).unwrap());
        self.store.write(command).await
    }

    fn sole_shard(&self, range: &KeyRange) -> Option<ShardId> {
        self.store.sole_shard(range)
    }
}

async fn metered() -> (Arc<Metered>, TimeSeries) {
    let store = Arc::<Metered>::default();
    let layer = TimeSeriesLayer::new(&database_over(store.clone()));
    (store, layer.create("m", TimeSeriesOptions::default()).await.unwrap())
}

/// A measurement with one decimal.
fn reading(number: i64) -> f64 {
    (number * 7_919 % 1_000) as f64 / 10.0
}

async fn scrape(metrics: &TimeSeries, hosts: std::ops::Range<i64>, at_ns: i64) {
    let mut batch = PointBatch::new();
    for host in hosts {
        let point = Point::new(at_ns, reading(host + at_ns / SECOND / 60));
        batch.push(&series(&host.to_string()), point).unwrap();
    }
    metrics.ingest(batch).await.unwrap();
}

#[test]
fn a_scrape_is_one_request_and_logs_little() {
    block_on(async {
        let (store, metrics) = metered().await;
        let (mut requests, mut logged) = (Vec::new(), 0);
        for minute in 0..2_000 {
            scrape(&metrics, 0..128, minute * 60 * SECOND).await;
            let [count, _, bytes] = store.take();
            requests.push(count);
            logged += bytes;
        }
        requests.sort_unstable();
        assert_eq!(requests[1_500], 1);
        assert!(logged < 100 * 128 * 2_000, "{}", logged / 128 / 2_000);
    });
}

#[test]
fn a_point_costs_no_more_to_write_among_more_series_or_after_more_history() {
    let cost = |hosts: i64, days: i64| {
        block_on(async move {
            let (store, metrics) = metered().await;
            let history = points((0..days * 1_440).map(|n| (-n * 60 * SECOND, reading(n))));
            for host in 0..32 {
                ingest(&metrics, &series(&host.to_string()), &history).await;
            }
            store.take();
            for minute in 1..=100 {
                scrape(&metrics, 0..hosts, minute * 60 * SECOND).await;
            }
            metrics.fold_all().await.unwrap();
            store.take()[2] / hosts as usize / 100
        })
    };
    // Chance decides about further folds, so the bound is the same for all.
    for (hosts, days) in [(32, 1), (320, 1), (32, 10)] {
        let bytes = cost(hosts, days);
        assert!(bytes < 300, "{bytes} bytes for a point of {hosts} series with {days} days");
    }
}

#[test]
fn a_question_costs_the_same_among_more_series_and_after_more_history() {
    let cost = |dead: i64, days: i64| {
        block_on(async move {
            let (store, metrics) = metered().await;
            scrape(&metrics, 0..dead, 0).await;
            let history = (0..days * 1_440).map(|n| (100 * DAY - n * 60 * SECOND, reading(n)));
            ingest(&metrics, &series("live"), &points(history)).await;
            store.take();
            let live = Selector::metric("cpu").with("host", "live");
            assert_eq!(metrics.latest(&live).await.unwrap().len(), 1);
            let hour = Query::new(Selector::metric("cpu"), 100 * DAY - DAY / 24, 100 * DAY);
            let found = metrics.query(&hour.aggregates([Aggregate::Count])).await.unwrap();
            assert_eq!(found[0].windows[0].values, [Some(60.0)]);
            store.take()
        })
    };
    let ([few_requests, few_bytes, _], [requests, bytes, _]) = (cost(128, 5), cost(1_280, 50));
    assert_eq!(requests, few_requests);
    // A group of 32 series that have ended costs one key.
    assert!(bytes < few_bytes + 40 * 200, "{few_bytes} {bytes}");
}

#[test]
fn a_point_takes_at_most_32_bytes_at_any_interval() {
    for seconds in [1, 5, 6, 15, 60, 300, 360, 900, 3_600, 86_400] {
        block_on(async {
            let (store, layer) = layer();
            let metrics = layer.create("m", TimeSeriesOptions::default()).await.unwrap();
            let all = points((0..4_000).map(|n| (n * seconds * SECOND, reading(n))));
            ingest(&metrics, &series("a"), &all).await;
            let entries = stored(&store).await;
            let bytes =
                entries.iter().map(|(key, value)| key.as_bytes().len() + value.as_bytes().len());
            let bytes: usize = bytes.sum();
            assert!(bytes <= 32 * 4_000, "{} bytes every {seconds} s", bytes / 4_000);
        });
    }
}

#[test]
fn processes_that_write_once_do_the_upkeep() {
    block_on(async {
        let (store, clock) = (Arc::new(MemoryStore::new()), Arc::new(AtomicI64::new(0)));
        let layer = || {
            let (database, clock) = (database_over(store.clone()), clock.clone());
            TimeSeriesLayer::new(&database).with_clock(move || clock.load(Ordering::Relaxed))
        };
        let options =
            TimeSeriesOptions { retention_ns: Some(DAY), rollups: vec![], ..Default::default() };
        let metrics = layer().create("m", options).await.unwrap();
        scrape(&metrics, 0..200, 0).await;
        clock.store(3 * DAY, Ordering::Relaxed);
        assert_eq!(metrics.latest(&Selector::metric("cpu")).await.unwrap(), []);
        for n in 0..10 {
            let metrics = layer().open("m").await.unwrap();
            ingest(&metrics, &series("live"), &points([(3 * DAY + n, 1.0)])).await;
        }
        assert_eq!(metrics.all_series().await.unwrap(), [series("live")]);
        assert!(stored(&store).await.len() < 20);
    });
}
