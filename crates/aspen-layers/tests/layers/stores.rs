//! In-memory stores, and transactions over them.
#![allow(dead_code, reason = "shared between test programs, which use different parts")]

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_core::access::KeySet;
use aspen_core::request::commit::TransactionEnd;
use aspen_core::{
    CommitReply, CommitStep, Key, KeyRange, KeyValueStore, LoadStep, MemoryStore, Participant,
    PartsReply, PartsRequest, Pins, ReadConflict, ReadError, ReadReply, ReadRequest, Revision,
    ScanPage, ScanRequest, ShardId, TransactionId, TransactionOutcome, Validation, Value,
    WriteCommand, WriteError,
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

#[async_trait]
impl Participant for Yielding {
    async fn commit_step(&self, step: CommitStep) -> Result<CommitReply, WriteError> {
        self.0.commit_step(step).await
    }

    async fn validate(&self, reads: Vec<ReadConflict>) -> Result<Validation, ReadError> {
        self.0.validate(reads).await
    }

    async fn validate_now(&self, reads: Vec<ReadConflict>) -> Option<Validation> {
        self.0.validate_now(reads).await
    }

    async fn renew_locks(&self, id: TransactionId) -> bool {
        self.0.renew_locks(id).await
    }

    async fn end_transactions(&self, ends: Vec<TransactionEnd>) -> bool {
        self.0.end_transactions(ends).await
    }

    async fn parts(&self, request: PartsRequest) -> Result<PartsReply, ReadError> {
        self.0.parts(request).await
    }

    async fn load(&self, step: LoadStep) -> Result<bool, WriteError> {
        Participant::load(&self.0, step).await
    }

    async fn shared_snapshot(
        &self,
        keys: &KeySet,
        shards: &[ShardId],
    ) -> Result<Option<BTreeMap<ShardId, Revision>>, WriteError> {
        self.0.shared_snapshot(keys, shards).await
    }

    async fn readable_keys(&self) -> Result<KeySet, ReadError> {
        Participant::readable_keys(&self.0).await
    }

    fn pins(&self) -> Option<&dyn Pins> {
        None
    }

    fn chooses_lease_ids(&self) -> bool {
        self.0.chooses_lease_ids()
    }
}

/// Transactions over one yielding store, and over four.
pub(crate) fn yielding_databases() -> [Database; 2] {
    let shards = CrossShardStore::new((0..4).map(|_| Arc::<Yielding>::default()).collect());
    [database_over(Arc::<Yielding>::default()), database_over(Arc::new(shards.unwrap()))]
}
