//! Helpers: stores, collections and points.

use std::sync::Arc;

use aspen_core::{
    KeyRange, KeyValueStore, MemoryStore, ReadError, ReadReply, ReadRequest, ScanPage, ScanRequest,
    TransactionOutcome, WriteCommand, WriteError, WriteFailure,
};
use aspen_layers::time_series::{
    Point, PointBatch, RollupOptions, Series, TimeSeries, TimeSeriesLayer, TimeSeriesOptions,
};
use async_trait::async_trait;
use parking_lot::Mutex;

use crate::stores::store;

/// Runs a test's future to its end.
pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_time().start_paused(true).build().unwrap().block_on(future)
}

/// The layer's clock stands at 1970, so that only `expire` removes points.
pub(crate) fn layer() -> (Arc<MemoryStore>, TimeSeriesLayer) {
    let (store, database) = store();
    (store, TimeSeriesLayer::new(&database).with_clock(|| 0))
}

/// Small buckets and windows, so that few points span many of them.
pub(crate) fn small() -> TimeSeriesOptions {
    TimeSeriesOptions {
        bucket_ns: 1_000,
        rollups: [10, 100].map(RollupOptions::of_width).to_vec(),
        ..TimeSeriesOptions::default()
    }
}

pub(crate) fn series(host: &str) -> Series {
    Series::new("cpu", [("host", host)]).unwrap()
}

pub(crate) fn points(of: impl IntoIterator<Item = (i64, f64)>) -> Vec<Point> {
    of.into_iter().map(|(at, value)| Point::new(at, value)).collect()
}

/// Ingests points of one series; returns how many are stored.
pub(crate) async fn ingest(metrics: &TimeSeries, of: &Series, points: &[Point]) -> u64 {
    let mut batch = PointBatch::new();
    batch.extend(of, points).unwrap();
    loop {
        match metrics.ingest(batch.clone()).await {
            Err(error) if error.may_have_committed() => {}
            ingested => return ingested.unwrap().points,
        }
    }
}

/// A store whose writes sometimes fail, before or after they are applied, and whose reads yield.
pub(crate) struct Flaky {
    store: MemoryStore,
    random: Mutex<u64>,
}

impl Flaky {
    pub(crate) fn new(seed: u64) -> Self {
        Self { store: MemoryStore::new(), random: Mutex::new(seed | 1) }
    }

    /// A number below 4.
    fn draw(&self) -> u64 {
        let mut random = self.random.lock();
        *random ^= *random << 13;
        *random ^= *random >> 7;
        *random ^= *random << 17;
        *random % 4
    }
}

#[async_trait]
impl KeyValueStore for Flaky {
    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        tokio::task::yield_now().await;
        self.store.read(request).await
    }

    async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        tokio::task::yield_now().await;
        self.store.scan(request).await
    }

    async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError> {
        let lost = || WriteFailure::Timeout("lost".to_owned());
        match self.draw() {
            0 => Err(WriteError::maybe_applied(lost())),
            1 => {
                self.store.write(command).await?;
                Err(WriteError::maybe_applied(lost()))
            }
            _ => self.store.write(command).await,
        }
    }

    fn sole_shard(&self, range: &KeyRange) -> Option<aspen_core::ShardId> {
        self.store.sole_shard(range)
    }
}
