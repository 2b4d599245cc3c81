//! Concurrent reads of one transaction.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use aspen_core::{
    Consistency, KeyRange, KeyValueStore, MemoryStore, ReadError, ReadReply, ReadRequest, ScanPage,
    ScanRequest, StampPosition, TransactionOutcome, Value, Versionstamp, WriteCommand, WriteError,
};
use aspen_txn::TransactionError;
use async_trait::async_trait;

use crate::support::{database_over, key, set, value};

/// A store that changes with every linearizable read.
#[derive(Default)]
struct ChangingStore {
    store: MemoryStore,
    linearizable: AtomicU32,
}

impl ChangingStore {
    async fn change(&self, consistency: Consistency) {
        if consistency == Consistency::Linearizable {
            self.linearizable.fetch_add(1, Ordering::Relaxed);
            set(&self.store, "moved", "once more").await;
        }
        tokio::task::yield_now().await;
    }
}

#[async_trait]
impl KeyValueStore for ChangingStore {
    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        self.change(request.consistency).await;
        self.store.read(request).await
    }

    async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        self.change(request.consistency).await;
        self.store.scan(request).await
    }

    async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError> {
        self.store.write(command).await
    }

    fn sole_shard(&self, range: &KeyRange) -> Option<aspen_core::ShardId> {
        self.store.sole_shard(range)
    }
}

#[tokio::test]
async fn reads_that_begin_together_read_at_one_revision() {
    let store = Arc::new(ChangingStore::default());
    let tx = database_over(store.clone()).begin();
    let (key, all) = (key("moved"), KeyRange::all());
    let (a, page, b) = tokio::join!(tx.get(&key), tx.get_range(all), tx.get(&key));
    assert_eq!(a.unwrap(), b.unwrap());
    assert_eq!(page.unwrap().entries.len(), 1);
    assert_eq!(store.linearizable.load(Ordering::Relaxed), 1);
    assert_eq!(tx.read_revision().await.unwrap().get(), 1);
}

#[tokio::test]
async fn asking_for_the_revision_beside_the_first_read_sets_no_other_one() {
    let store = Arc::new(ChangingStore::default());
    let tx = database_over(store.clone()).begin();
    let key = key("moved");
    let (revision, read) = tokio::join!(tx.read_revision(), tx.get(&key));
    assert_eq!((revision.unwrap().get(), read.unwrap().is_some()), (1, true));
    assert_eq!(store.linearizable.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn writes_during_a_range_read_come_after_it() {
    let store = Arc::new(ChangingStore::default());
    let tx = database_over(store).begin();
    let write = async {
        tx.set(key("a"), value("mine")).unwrap();
        let stamp = Value::new(Versionstamp::PLACEHOLDER.to_vec()).unwrap();
        tx.set_versionstamped(key("b"), stamp, StampPosition::Value(0)).unwrap();
    };
    let (page, ()) = tokio::join!(tx.get_range(KeyRange::all()), write);
    assert_eq!(page.unwrap().entries, [(key("moved"), value("once more"))]);
    let page = tx.get_range(KeyRange::all()).await.unwrap();
    assert_eq!(page.entries, [(key("a"), value("mine"))]);
    let beyond = tx.get_range(page.next.unwrap()).await;
    assert!(matches!(beyond, Err(TransactionError::Unreadable { .. })), "{beyond:?}");
}
