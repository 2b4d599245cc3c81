//! Concurrent reads of one transaction.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use aspen_core::{
    Consistency, KeyRange, KeyValueStore, MemoryStore, ReadError, ReadReply, ReadRequest, ScanPage,
    ScanRequest, StampPosition, TransactionOutcome, Value, Versionstamp, WriteCommand, WriteError,
};
use aspen_txn::TransactionError;
use async_trait::async_trait;
use futures_util::FutureExt;

use crate::support::{database_over, key, set, value};

/// A store that changes with every linearizable read.
#[derive(Default)]
struct ChangingStore {
    store: MemoryStore,
    linearizable: AtomicU32,
}

impl ChangingStore {
    async fn slowly<T>(&self, consistency: Consistency, read: impl Future<Output = T>) -> T {
        if consistency == Consistency::Linearizable {
            let number = self.linearizable.fetch_add(1, Ordering::Relaxed);
            set(&self.store, "moved", &number.to_string()).await;
        }
        let found = read.await;
        tokio::task::yield_now().await;
        found
    }
}

#[async_trait]
impl KeyValueStore for ChangingStore {
    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        self.slowly(request.consistency, self.store.read(request)).await
    }

    async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        self.slowly(request.consistency, self.store.scan(request)).await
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
    let (first, entries) = (a.unwrap().unwrap(), page.unwrap().entries);
    assert_eq!(b.unwrap(), Some(first.clone()));
    assert_eq!(entries, [(key, first)]);
}

#[tokio::test]
async fn a_first_read_that_nobody_polls_blocks_no_other() {
    let tx = database_over(Arc::new(ChangingStore::default())).begin();
    let key = key("moved");
    let mut parked = Box::pin(tx.get(&key));
    assert!(parked.as_mut().now_or_never().is_none());
    let read = aspen_core::runtime::timeout(Duration::from_secs(60), tx.get(&key)).await.unwrap();
    assert_eq!([read.unwrap(), parked.await.unwrap()], [Some(value("1")), Some(value("1"))]);
}

#[tokio::test]
async fn asking_for_the_revision_beside_the_first_read_sets_no_other_one() {
    let store = Arc::new(ChangingStore::default());
    let tx = database_over(store.clone()).begin();
    let key = key("moved");
    let (revision, read) = tokio::join!(tx.read_revision(), tx.get(&key));
    // The store's first write is "0", at revision 1.
    assert_eq!(read.unwrap(), Some(value(&(revision.unwrap().get() - 1).to_string())));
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
    assert_eq!(page.unwrap().entries, [(key("moved"), value("0"))]);
    let page = tx.get_range(KeyRange::all()).await.unwrap();
    assert_eq!(page.entries, [(key("a"), value("mine"))]);
    let beyond = tx.get_range(page.next.unwrap()).await;
    assert!(matches!(beyond, Err(TransactionError::Unreadable { .. })), "{beyond:?}");
}
