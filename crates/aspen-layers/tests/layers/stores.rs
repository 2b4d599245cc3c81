//! In-memory stores, and transactions over them.
#![allow(dead_code, reason = "shared between test programs, which use different parts")]

use std::sync::Arc;

use aspen_core::{
    Key, KeyRange, KeyValueStore, MemoryStore, ReadError, ReadReply, ReadRequest, ScanPage,
    ScanRequest, ShardId, TransactionOutcome, Value, WriteCommand, WriteError,
};
use aspen_txn::{CrossShardStore, Database, RunOptions};
use async_trait::async_trait;

/// Transactions that run again without pauses.
pub(crate) fn database_over(store: Arc<dyn KeyValueStore>) -> Database {
    let options = RunOptions { backoff_ms_min: 0, backoff_ms_max: 0, ..RunOptions::default() };
    Database::new(store).with_options(options).unwrap()
}

/// An empty store, and transactions over it.
pub(crate) fn store() -> (Arc<MemoryStore>, Database) {
    let store = Arc::new(MemoryStore::new());
    (store.clone(), database_over(store))
}

/// Four empty stores as shards, and transactions over them.
pub(crate) fn sharded() -> (Vec<Arc<MemoryStore>>, Database) {
    let shards: Vec<_> = (0..4).map(|_| Arc::new(MemoryStore::new())).collect();
    let store = CrossShardStore::new(shards.clone()).unwrap();
    (shards, database_over(Arc::new(store)))
}

/// Transactions over one empty store, and over four shards.
pub(crate) fn databases() -> [Database; 2] {
    [store().1, sharded().1]
}

/// Everything stored, in order.
pub(crate) async fn stored(store: &MemoryStore) -> Vec<(Key, Value)> {
    let request = ScanRequest { limit: 10_000, ..ScanRequest::new(KeyRange::all()) };
    let page = store.scan(request).await.unwrap();
    assert!(page.cursor.is_none());
    page.entries.into_iter().map(|entry| (entry.key, entry.value)).collect()
}

/// A store that yields before every request, so that concurrent tasks interleave.
#[derive(Default)]
pub(crate) struct Yielding(MemoryStore);

#[async_trait]
impl KeyValueStore for Yielding {
    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        tokio::task::yield_now().await;
        self.0.read(request).await
    }

    async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        tokio::task::yield_now().await;
        self.0.scan(request).await
    }

    async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError> {
        tokio::task::yield_now().await;
        self.0.write(command).await
    }

    fn sole_shard(&self, range: &KeyRange) -> Option<ShardId> {
        self.0.sole_shard(range)
    }
}
