//! Shards with slow reads, or with one shard that finishes cross-shard commits late.
#![allow(dead_code, reason = "each feature's tests use different parts")]

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use aspen_core::access::KeySet;
use aspen_core::request::commit::TransactionEnd;
use aspen_core::runtime::{self, Instant};
use aspen_core::{
    CommitReply, CommitStep, Key, KeyRange, KeyValueStore, LoadStep, MemoryStore, Operation,
    Participant, PartsReply, PartsRequest, Pins, ReadConflict, ReadError, ReadReply, ReadRequest,
    Revision, ScanPage, ScanRequest, ShardId, Transaction, TransactionId, TransactionOutcome,
    Validation, Watch, WatchError, WatchRequest, WatchStream, WriteCommand, WriteError,
    WriteFailure,
};
use aspen_txn::{CrossShardStore, Database};
use async_trait::async_trait;
use parking_lot::Mutex;

const SHARDS: u16 = 4;
const FINISH_DELAY: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Shard {
    store: Arc<MemoryStore>,
    has_slow_reads: bool,
    reads: AtomicU64,
    finishes_at: Mutex<Option<Instant>>,
    /// A planted bug: a delayed part holds no locks.
    unlocks_early: bool,
    prepared: Mutex<BTreeMap<TransactionId, Vec<Operation>>>,
}

/// Returns two clients of the same shards. The second one's reads take varying times.
pub(crate) fn fast_and_slow(shards: usize) -> [Arc<CrossShardStore<Shard>>; 2] {
    let stores: Vec<Arc<MemoryStore>> = (0..shards).map(|_| Arc::default()).collect();
    [false, true].map(|has_slow_reads| {
        let shard = |store| Arc::new(Shard { store, has_slow_reads, ..Shard::default() });
        Arc::new(CrossShardStore::new(stores.iter().cloned().map(shard).collect()).unwrap())
    })
}

/// A store in which one shard can finish late.
pub(crate) struct Cluster {
    pub(crate) store: Arc<CrossShardStore<Shard>>,
    pub(crate) database: Database,
    /// A key in another shard. It sorts first, so that shard decides transactions that write it.
    pub(crate) deciding_key: Key,
    late: Arc<Shard>,
}

impl Cluster {
    fn new(late: u16, unlocks_early: bool) -> Self {
        let shard = |_| Arc::new(Shard { unlocks_early, ..Shard::default() });
        let shards: Vec<_> = (0..SHARDS).map(shard).collect();
        let store = Arc::new(CrossShardStore::new(shards.clone()).unwrap());
        let deciding_key = (1..u8::MAX)
            .map(|byte| Key::new(vec![1, byte]).unwrap())
            .find(|key| store.router().shard_for_key(key.as_bytes()).get() != late)
            .unwrap();
        let late = shards[usize::from(late)].clone();
        Self { database: Database::new(store.clone()), store, deciding_key, late }
    }

    /// Lets earlier commits finish, and then holds back the late shard's finishes for a while.
    pub(crate) async fn delay_finishes(&self) {
        self.settle().await;
        *self.late.finishes_at.lock() = Some(runtime::now() + FINISH_DELAY);
    }

    pub(crate) async fn settle(&self) {
        runtime::sleep(2 * FINISH_DELAY).await;
    }
}

/// Asserts that a guarantee holds whichever shard is late, and that it fails without locks.
pub(crate) async fn assert_guarantee(holds: impl AsyncFn(Cluster) -> bool) {
    let mut finds_bug = false;
    for late in 0..SHARDS {
        assert!(holds(Cluster::new(late, false)).await, "shard {late} finishes late");
        finds_bug |= !holds(Cluster::new(late, true)).await;
    }
    assert!(finds_bug, "the check passes even if locks are released early");
}

impl Shard {
    async fn delay_read(&self) {
        if self.has_slow_reads {
            let delay_ms = self.reads.fetch_add(1, Ordering::Relaxed) * 17 % 29;
            runtime::sleep(Duration::from_millis(delay_ms)).await;
        }
    }

    fn finish_later(&self, id: TransactionId, at: Instant) {
        let Some(success) = self.prepared.lock().remove(&id) else { return };
        let (store, unlocks_early) = (self.store.clone(), self.unlocks_early);
        if unlocks_early {
            store.execute_step(&CommitStep::Finish { id, commit: false }, runtime::unix_time_ms());
        }
        let _finishing = runtime::spawn(async move {
            runtime::sleep(at.saturating_duration_since(runtime::now())).await;
            if unlocks_early {
                store.execute(&Transaction { success, ..Transaction::default() });
            }
            store.commit_step(CommitStep::Finish { id, commit: true }).await.unwrap();
        });
    }
}

#[async_trait]
impl KeyValueStore for Shard {
    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        self.delay_read().await;
        self.store.read(request).await
    }

    async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        self.delay_read().await;
        self.store.scan(request).await
    }

    async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError> {
        self.store.write(command).await
    }

    fn sole_shard(&self, range: &KeyRange) -> Option<ShardId> {
        self.store.sole_shard(range)
    }
}

#[async_trait]
impl Participant for Shard {
    async fn commit_step(&self, step: CommitStep) -> Result<CommitReply, WriteError> {
        let finishes_at = self.finishes_at.lock().filter(|at| runtime::now() < *at);
        match (&step, finishes_at) {
            (CommitStep::Prepare { id, transaction, .. }, _) => {
                self.prepared.lock().insert(*id, transaction.success.clone());
            }
            (CommitStep::Finish { id, commit: true }, Some(at)) => {
                self.finish_later(*id, at);
                return Err(WriteError::maybe_applied(WriteFailure::Timeout("late".to_owned())));
            }
            _ => {}
        }
        self.store.commit_step(step).await
    }

    async fn validate(&self, reads: Vec<ReadConflict>) -> Result<Validation, ReadError> {
        self.store.validate(reads).await
    }

    fn pins(&self) -> Option<&dyn Pins> {
        Some(&*self.store)
    }

    async fn validate_now(&self, reads: Vec<ReadConflict>) -> Option<Validation> {
        self.validate(reads).await.ok()
    }

    async fn renew_locks(&self, _: TransactionId) -> bool {
        false
    }

    async fn end_transactions(&self, _: Vec<TransactionEnd>) -> bool {
        false
    }

    async fn parts(&self, request: PartsRequest) -> Result<PartsReply, ReadError> {
        self.store.parts(request).await
    }

    fn chooses_lease_ids(&self) -> bool {
        false
    }

    async fn load(&self, step: LoadStep) -> Result<bool, WriteError> {
        self.store.load(step).await
    }

    async fn shared_snapshot(
        &self,
        _: &KeySet,
        _: &[ShardId],
    ) -> Result<Option<BTreeMap<ShardId, Revision>>, WriteError> {
        Ok(None)
    }

    async fn readable_keys(&self) -> Result<KeySet, ReadError> {
        Ok(KeyRange::all().into())
    }
}

#[async_trait]
impl Watch for Shard {
    async fn watch(&self, request: WatchRequest) -> Result<WatchStream, WatchError> {
        self.store.watch(request).await
    }
}
