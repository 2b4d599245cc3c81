//! How a run uses the turns of its store.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use aspen_core::turn::{Claim, ClaimGuard, Grant, Turns};
use aspen_core::{
    KeyRange, KeyValueStore, MemoryStore, ReadError, ReadReply, ReadRequest, Revision, ScanPage,
    ScanRequest, ShardId, TransactionId, TransactionOutcome, WriteCommand, WriteError, runtime,
};
use aspen_txn::{RunOptions, TransactionError};
use async_trait::async_trait;
use parking_lot::Mutex;

use crate::support::{database_over, key, options, stored, value};

type Log = Arc<Mutex<Vec<&'static str>>>;

/// A store that logs its requests, and grants every turn at once.
#[derive(Default)]
struct Logging {
    store: MemoryStore,
    log: Log,
    claims: Arc<Mutex<Vec<TransactionId>>>,
    is_hot: bool,
    waits: u32,
    refuses: bool,
    /// Whether grants carry the values of a deposed leader.
    is_stale: bool,
}

struct Ending(Log);

impl Drop for Ending {
    fn drop(&mut self) {
        self.0.lock().push("end");
    }
}

#[async_trait]
impl KeyValueStore for Logging {
    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        self.log.lock().push("read");
        self.store.read(request).await
    }

    async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        self.store.scan(request).await
    }

    async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError> {
        self.log.lock().push("write");
        self.store.write(command).await
    }

    fn sole_shard(&self, range: &KeyRange) -> Option<ShardId> {
        self.store.sole_shard(range)
    }

    fn turns(&self, _: ShardId) -> Option<&dyn Turns> {
        Some(self)
    }
}

#[async_trait]
impl Turns for Logging {
    fn is_contended(&self, _: &aspen_core::Transaction) -> bool {
        self.is_hot
    }

    fn open_claim(&self, _: TransactionId) -> Option<ClaimGuard> {
        Some(Box::new(Ending(self.log.clone())))
    }

    async fn take(&self, claim: Claim) -> Option<Grant> {
        self.log.lock().push("take");
        self.claims.lock().push(claim.id);
        while runtime::unix_time_ms() <= claim.id.begun_ms {
            tokio::task::yield_now().await;
        }
        let values = if self.is_stale {
            ReadReply { revision: Revision::ZERO, values: vec![None] }
        } else {
            self.store.read(ReadRequest::one(claim.footprint.read_keys()[0].clone())).await.unwrap()
        };
        (!self.refuses).then_some(Grant { waits: self.waits, values: Some(values) })
    }

    async fn protect(&self, _: Claim) {
        self.log.lock().push("protect");
    }
}

/// Appends to a key that another writer changes during the first `losses` attempts. Returns the
/// requests and the final value.
async fn append(store: Logging, losses: u32, attempts_max: u32) -> String {
    let (store, runs) = (Arc::new(store), AtomicU32::new(0));
    store.store.set(key("n"), value("start")).await.unwrap();
    let options = RunOptions { attempts_max, ..options() };
    let database = database_over(store.clone()).with_options(options).unwrap();
    let appended = database.run(async |tx| {
        let found = tx.get(&key("n")).await?.unwrap();
        let run = runs.fetch_add(1, Ordering::Relaxed);
        if run < losses {
            store.store.set(key("n"), value(&run.to_string())).await.unwrap();
        }
        tx.set(key("n"), value(&format!("{}+", found.as_bytes().escape_ascii())))?;
        Ok::<_, TransactionError>(())
    });
    appended.await.unwrap();
    let log = store.log.lock().join(" ");
    format!("{log}: {}", stored(&store.store, "n").await.unwrap())
}

#[tokio::test]
async fn each_loss_brings_a_stronger_remedy_and_no_loss_needs_none() {
    for (losses, expected) in [
        (0, "read write: start+"),
        (1, "read write take write end: 0+"),
        (2, "read write take write protect read write end: 1+"),
        (3, "read write take write protect read write read write end: 2+"),
        (4, "read write take write protect read write read write end read write: 3+"),
    ] {
        assert_eq!(append(Logging::default(), losses, 10).await, expected);
    }
}

#[tokio::test]
async fn a_transaction_on_hot_keys_takes_its_turn_before_it_commits() {
    let hot = |waits| Logging { is_hot: true, waits, ..Logging::default() };
    assert_eq!(append(hot(0), 0, 10).await, "read take write end: start+");
    assert_eq!(append(hot(0), 1, 10).await, "read take write end: 0+");
    assert_eq!(append(hot(3), 1, 10).await, "read take write end: 0+");
    assert_eq!(append(hot(3), 0, 1).await, "read write: start+");
}

#[tokio::test]
async fn a_run_does_not_depend_on_its_turn() {
    let refusing = Logging { is_hot: true, refuses: true, ..Logging::default() };
    let expected = "read take end write take end read take end write: 0+";
    assert_eq!(append(refusing, 1, 10).await, expected);
    let stale = Logging { is_stale: true, ..Logging::default() };
    assert_eq!(append(stale, 1, 10).await, "read write take read write end: 0+");
}

#[tokio::test]
async fn a_run_keeps_its_age_in_later_turns() {
    let store = Logging::default();
    let claims = store.claims.clone();
    append(store, 5, 10).await;
    let [first, second] = claims.lock()[..].try_into().unwrap();
    assert_eq!(first.begun_ms, second.begun_ms);
    assert_ne!(first, second);
}
