//! Long operations take linear time, are listed while unfinished, and finish when run again.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::{
    Key, KeyRange, KeyValueStore, MemoryStore, ReadError, ReadReply, ReadRequest, ScanOrder,
    ScanPage, ScanRequest, ShardId, TransactionOutcome, Value, Versionstamp, WriteCommand,
    WriteError, WriteFailure,
};
use aspen_layers::RemovalProgress;
use aspen_layers::coordination::{Coordinator, QueueOptions};
use aspen_layers::document::{
    Collection, CollectionOptions, Collections, DocumentError, DocumentId, DocumentIndex, filter,
};
use aspen_layers::index::Placement;
use aspen_layers::time_series::{
    Point, PointBatch, Selector, Series, TimeSeries, TimeSeriesLayer, TimeSeriesOptions,
};
use aspen_layers::unfinished::{Unfinished, UnfinishedKind};
use aspen_txn::Database;
use async_trait::async_trait;
use futures_util::FutureExt;
use parking_lot::Mutex;

const DAY_NS: i64 = 86_400_000_000_000;

/// Counts the deleted keys that scans step over, and can start to fail writes.
#[derive(Default)]
struct CountingStore {
    store: Arc<MemoryStore>,
    /// Every key that a scan has returned.
    seen: Mutex<BTreeSet<Key>>,
    skipped: Mutex<usize>,
    writes_left: Mutex<Option<usize>>,
    /// Keeps scans from reading far ahead.
    has_small_pages: bool,
}

#[async_trait]
impl KeyValueStore for CountingStore {
    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        self.store.read(request).await
    }

    async fn scan(&self, mut request: ScanRequest) -> Result<ScanPage, ReadError> {
        if self.has_small_pages {
            request.limit = request.limit.min(2);
            tokio::task::yield_now().await;
        }
        let page = self.store.scan(request.clone()).await?;
        let mut seen = self.seen.lock();
        if request.cursor.is_none() {
            let is_before = |key: &&Key| {
                page.entries.first().is_none_or(|first| match request.order {
                    ScanOrder::Forward => **key < first.key,
                    ScanOrder::Reverse => **key > first.key,
                })
            };
            *self.skipped.lock() +=
                seen.range::<[u8], _>(request.range.bounds()).filter(is_before).count();
        }
        seen.extend(page.entries.iter().map(|entry| entry.key.clone()));
        Ok(page)
    }

    async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError> {
        if let Some(left) = &mut *self.writes_left.lock() {
            *left = left
                .checked_sub(1)
                .ok_or(WriteError::not_applied(WriteFailure::Denied("stop".into())))?;
        }
        self.store.write(command).await
    }

    fn sole_shard(&self, range: &KeyRange) -> Option<ShardId> {
        self.store.sole_shard(range)
    }
}

impl CountingStore {
    fn take_skipped(&self) -> usize {
        self.seen.lock().clear();
        std::mem::take(&mut self.skipped.lock())
    }

    async fn read_only<T>(&self, operation: impl Future<Output = T>) -> T {
        *self.writes_left.lock() = Some(0);
        let result = operation.await;
        *self.writes_left.lock() = None;
        result
    }

    async fn interrupt<T, E>(&self, writes: usize, operation: impl Future<Output = Result<T, E>>) {
        *self.writes_left.lock() = Some(writes);
        assert!(operation.await.is_err());
        *self.writes_left.lock() = None;
    }
}

async fn documents(store: &Arc<CountingStore>, count: usize) -> Collection {
    let database = Database::new(store.clone());
    let options = CollectionOptions::default().index(DocumentIndex::new("n").field("n[*]"));
    let collection = Collections::default().create(&database, ["c"], options).await.unwrap();
    let document = serde_json::json!({"n": (0..100).collect::<Vec<_>>()});
    for id in 0..count {
        let id = DocumentId::new(id.to_string()).unwrap();
        database.run(async |tx| collection.insert(&tx, &id, &document).await).await.unwrap();
    }
    collection
}

async fn points(layer: &TimeSeriesLayer, days: i64) -> TimeSeries {
    let options = TimeSeriesOptions {
        retention_ns: Some(DAY_NS),
        rollups: Vec::new(),
        ..TimeSeriesOptions::default()
    };
    let (series, mut batch) = (layer.create("m", options).await.unwrap(), PointBatch::new());
    for day in 0..days {
        batch
            .push(&Series::new("t", [("a", "b")]).unwrap(), Point::new(day * DAY_NS, 1.0))
            .unwrap();
    }
    series.ingest(batch).await.unwrap();
    series
}

fn kinds(operations: Vec<Unfinished>) -> Vec<UnfinishedKind> {
    operations.iter().map(|operation| operation.kind).collect()
}

#[tokio::test(start_paused = true)]
async fn removals_pass_deleted_keys_at_most_once() {
    let (store, progress) = (Arc::<CountingStore>::default(), RemovalProgress::default());
    let database = documents(&store, 60).await.database().clone();
    Collections::default().with_progress(progress.clone()).drop(&database, ["c"]).await.unwrap();
    assert_eq!(store.take_skipped(), 0);
    assert!(progress.keys() >= 6_060);

    let collection = documents(&store, 20).await;
    collection.rebuild_index("n", |_| {}).await.unwrap();
    assert_eq!(store.take_skipped(), 2_000);
    collection.drop_index("n").await.unwrap();
    assert_eq!(store.take_skipped(), 2_000);

    let series = points(&TimeSeriesLayer::new(&database), 600).await;
    assert_eq!(series.expire(1_000 * DAY_NS).await.unwrap().keys, 1);
    assert_eq!(store.take_skipped(), 0);
}

#[tokio::test(start_paused = true)]
async fn interrupted_drops_are_listed_and_resume() {
    let (store, collections) = (Arc::<CountingStore>::default(), Collections::default());
    let collection = documents(&store, 5).await;
    let database = collection.database();
    let unfinished = async || kinds(collections.unfinished(database).await.unwrap());
    for writes in 1..4 {
        store.interrupt(writes, collection.drop_index("n")).await;
        assert_eq!(store.read_only(unfinished()).await, [UnfinishedKind::DropIndex]);
        assert_eq!(unfinished().await, [UnfinishedKind::DropIndex]);
        collection.drop_index("n").await.unwrap();
        collection.create_index(DocumentIndex::new("n").field("n[*]"), |_| {}).await.unwrap();
    }
    store.interrupt(1, collections.drop(database, ["c"])).await;
    assert_eq!(unfinished().await, [UnfinishedKind::DropCollection]);
    collections.drop(database, ["c"]).await.unwrap();
    assert_eq!(unfinished().await, []);
}

#[tokio::test(start_paused = true)]
async fn interrupted_column_rebuilds_are_listed_and_finish() {
    let (store, collections) = (Arc::<CountingStore>::default(), Collections::default());
    let collection = documents(&store, 5).await;
    let unfinished = async || kinds(collections.unfinished(collection.database()).await.unwrap());
    for writes in 1..4 {
        store.interrupt(writes, collection.rebuild_columns(|| {})).await;
        assert_eq!(store.read_only(unfinished()).await, [UnfinishedKind::RebuildColumns]);
        collection.rebuild_columns(|| {}).await.unwrap();
        assert_eq!(unfinished().await, []);
    }
}

#[tokio::test(start_paused = true)]
async fn a_column_rebuild_leaves_a_later_one_listed() {
    let store = Arc::<CountingStore>::default();
    let (collection, reads) = (documents(&store, 1).await, Cell::new(0));
    let overtake_second_pass = || {
        if reads.replace(reads.get() + 1) == 1 {
            store.interrupt(2, collection.rebuild_columns(|| {})).now_or_never().unwrap();
        }
    };
    collection.rebuild_columns(overtake_second_pass).await.unwrap();
    let unfinished = Collections::default().unfinished(collection.database()).await.unwrap();
    assert_eq!(kinds(unfinished), [UnfinishedKind::RebuildColumns]);
}

#[tokio::test(start_paused = true)]
async fn a_column_rebuild_outlasts_the_history() {
    for placement in [Placement::Global, Placement::Local { partitions: 2 }] {
        let paged = CountingStore { has_small_pages: true, ..Default::default() };
        let (store, reads) = (paged.store.clone(), Cell::new(0));
        let database = Database::new(Arc::new(paged));
        let options = CollectionOptions::default().placement(placement);
        let collection = Collections::default().create(&database, ["c"], options).await.unwrap();
        let document = serde_json::json!({});
        for id in 0..50 {
            let id = DocumentId::new(id.to_string()).unwrap();
            database.run(async |tx| collection.insert(&tx, &id, &document).await).await.unwrap();
        }
        let compact = || {
            if reads.replace(reads.get() + 1) % 7 == 0 {
                let write = store.set(Key::try_from("k").unwrap(), Value::default());
                write.now_or_never().unwrap().unwrap();
                store.compact(store.revision()).unwrap();
            }
        };
        collection.rebuild_columns(compact).await.unwrap();
        assert_eq!(reads.get(), 100);
    }
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_change_does_not_lock_out_read_only_clients() {
    let store = Arc::<CountingStore>::default();
    let writer = documents(&store, 5).await;
    store.interrupt(1, writer.add_index(DocumentIndex::new("n").field("m"))).await;
    *store.writes_left.lock() = Some(0);
    let reader = Collections::default().open(writer.database(), ["c"]).await.unwrap();
    let snapshot = reader.snapshot().await.unwrap();
    assert_eq!(reader.count(&snapshot, filter("n[*] = 7").unwrap()).await.unwrap(), 5);
    assert_eq!(reader.count(&snapshot, filter("m = 7").unwrap()).await.unwrap(), 0);
    let unfinished = Collections::default().unfinished(reader.database()).await.unwrap();
    assert_eq!(kinds(unfinished), [UnfinishedKind::BuildIndex]);
}

#[tokio::test(start_paused = true)]
async fn a_half_created_collection_is_not_listed_as_dropped() {
    for writes in 1..4 {
        let (store, collections) = (Arc::<CountingStore>::default(), Collections::default());
        let database = Database::new(store.clone());
        let options = CollectionOptions::default().placement(Placement::Local { partitions: 3 });
        store.interrupt(writes, collections.create(&database, ["c"], options)).await;
        assert_eq!(store.read_only(collections.unfinished(&database)).await.unwrap(), []);
    }
}

#[tokio::test(start_paused = true)]
async fn a_drop_at_any_scan_of_a_rebuild_leaves_no_keys() {
    for polls in 1.. {
        let store = Arc::new(CountingStore { has_small_pages: true, ..Default::default() });
        let (database, collections) = (Database::new(store.clone()), Collections::default());
        let options = CollectionOptions::default().placement(Placement::Local { partitions: 3 });
        let collection = collections.create(&database, ["c"], options).await.unwrap();
        let mut rebuild = Box::pin(collection.rebuild_columns(|| {}));
        for _ in 0..polls {
            if let Some(rebuilt) = rebuild.as_mut().now_or_never() {
                assert!(polls > 3, "each partition is scanned");
                return rebuilt.unwrap();
            }
            tokio::task::yield_now().await;
        }
        collections.drop(&database, ["c"]).await.unwrap();
        assert!(matches!(rebuild.await, Err(DocumentError::NoCollection { .. })));
        let left = store.scan(ScanRequest::new(collection.subspace().all())).await.unwrap();
        assert_eq!(left.entries, []);
    }
}

#[tokio::test(start_paused = true)]
async fn interrupted_removals_of_points_are_listed_and_resume() {
    let store = Arc::<CountingStore>::default();
    let layer = TimeSeriesLayer::new(&Database::new(store.clone())).with_clock(|| 0);
    let series = points(&layer, 5).await;
    let unfinished = async || kinds(layer.unfinished().await.unwrap());
    store.interrupt(2, series.expire(3 * DAY_NS)).await;
    store.interrupt(1, series.drop_series(&Selector::metric("t"))).await;
    assert_eq!(unfinished().await, [UnfinishedKind::DropSeries, UnfinishedKind::Expire]);
    series.expire(3 * DAY_NS).await.unwrap();
    assert_eq!(unfinished().await, []);
    store.interrupt(1, layer.remove("m")).await;
    assert_eq!(layer.unfinished().await.unwrap()[0].collection, "m");
    layer.remove("").await.unwrap();
    assert_eq!(unfinished().await, []);
}

#[tokio::test(start_paused = true)]
async fn consumers_skip_acknowledged_messages_but_find_unannounced_ones() {
    let store = Arc::<CountingStore>::default();
    let coordinator = Coordinator::over(store.clone(), store.store.clone(), store.store.clone());
    let queue = || coordinator.queue("q", QueueOptions::default()).unwrap();
    let first = queue().enqueue(Value::default()).await.unwrap();
    for _ in 0..100 {
        queue().enqueue(Value::default()).await.unwrap();
        queue().dequeue().await.unwrap().ack().await.unwrap();
    }
    assert!(store.take_skipped() <= 100);
    queue().dequeue().await.unwrap().ack().await.unwrap();

    // An older client revives a message without the mark.
    for kind in [4, 3] {
        let key = [
            &b"coordination/queue/q\0"[..],
            &[kind],
            Versionstamp::of(first.revision()).as_bytes(),
        ]
        .concat();
        store.set(Key::new(key).unwrap(), Value::default()).await.unwrap();
    }
    assert_eq!(queue().dequeue_waiting(Duration::from_secs(60)).await.unwrap().id(), first);
}
