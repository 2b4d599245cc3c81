//! Versionstamps, watches and leases between a transaction's decide and its finish.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::{
    CommitStep, Key, KeyRange, KeyValueStore, LeaseId, Leases, MemoryStore, Operation, Participant,
    ScanRequest, ShardId, StampPosition, Transaction, TransactionId, Versionstamp, Watch,
    WatchRequest, WatchStream, WatchUpdate, WriteCommand, runtime,
};
use aspen_txn::{CrossShardStore, Database};

use super::support::{key, text, value};

const FINISH_DELAY: Duration = Duration::from_millis(50);

/// Two shards. The one with the partition `late` finishes late, and the other one decides.
struct TwoShards {
    shards: Vec<Arc<MemoryStore>>,
    store: Arc<CrossShardStore<MemoryStore>>,
    /// A key of the deciding shard.
    decided: Key,
    /// A planted bug: the late part holds no locks.
    unlocks_early: bool,
}

impl TwoShards {
    fn new(unlocks_early: bool) -> Self {
        let shards = vec![Arc::new(MemoryStore::new()), Arc::default()];
        let store = Arc::new(CrossShardStore::new(shards.clone()).unwrap());
        let owner = |key: &Key| store.router().shard_for_key(key.as_bytes());
        let mut keys = (0..100).map(|number| key(&format!("decided-{number}")));
        let decided = keys.find(|key| owner(key) != owner(&late(""))).unwrap();
        Self { shards, store, decided, unlocks_early }
    }

    /// Commits a put of `decided` together with an operation, which is applied after a delay.
    async fn commit(&self, operation: Operation) {
        let coordinator = self.store.router().shard_for_key(self.decided.as_bytes());
        let participant = ShardId::new(1 - coordinator.get());
        let [deciding, prepared] =
            [coordinator, participant].map(|shard| self.shards[usize::from(shard.get())].clone());
        let part = |operation| Transaction { success: vec![operation], ..Transaction::default() };
        let id = TransactionId { begun_ms: runtime::unix_time_ms(), nonce: [1; 16] };
        let (lock_ms, unlocks_early) = (1_000, self.unlocks_early);
        let prepare =
            CommitStep::Prepare { id, coordinator, lock_ms, transaction: part(operation) };
        if !unlocks_early {
            prepared.commit_step(prepare.clone()).await.unwrap();
        }
        let transaction = part(Operation::put(self.decided.clone(), value("v")));
        let participants = vec![participant];
        let decide = CommitStep::Decide { id, coordinator, participants, lock_ms, transaction };
        deciding.commit_step(decide).await.unwrap();
        let _finishing = runtime::spawn(async move {
            runtime::sleep(FINISH_DELAY).await;
            if unlocks_early {
                prepared.commit_step(prepare).await.unwrap();
            }
            prepared.commit_step(CommitStep::Finish { id, commit: true }).await.unwrap();
        });
    }

    async fn write(&self, operation: Operation) {
        self.store.write(WriteCommand::Batch { operations: vec![operation] }).await.unwrap();
    }

    async fn values(&self, range: KeyRange) -> Vec<String> {
        let page = self.store.scan(ScanRequest::new(range)).await.unwrap();
        page.entries.iter().map(|entry| text(&entry.value)).collect()
    }

    /// Grants a lease on the deciding shard, and attaches `first` to it on the late one.
    async fn lease(&self) -> LeaseId {
        let lease = self.store.grant_for(&self.decided, 60_000).await.unwrap().lease;
        self.write(put("first", Some(lease))).await;
        lease
    }
}

fn late(name: &str) -> Key {
    key(&format!("late\0{name}"))
}

fn partition() -> KeyRange {
    KeyRange::prefix("late\0")
}

fn put(name: &str, lease: Option<LeaseId>) -> Operation {
    Operation::Put { key: late(name), value: value(name), lease }
}

fn append(entry: &str) -> Operation {
    let key = [&b"late\0"[..], &Versionstamp::PLACEHOLDER, entry.as_bytes()].concat();
    let (key, position) = (Key::new(key).unwrap(), StampPosition::Key(5));
    Operation::PutVersionstamped { key, value: value(entry), position, lease: None }
}

/// Returns the keys that a watch delivers until it is idle.
async fn watched_keys(mut stream: WatchStream) -> Vec<Key> {
    let mut keys = Vec::new();
    while let Ok(update) = runtime::timeout(20 * FINISH_DELAY, stream.next()).await {
        if let WatchUpdate::Events { events, .. } = update.unwrap() {
            keys.extend(events.iter().map(|event| event.key().clone()));
        }
    }
    keys
}

/// Asserts that a guarantee holds, and that it fails without locks.
async fn assert_guarantee(holds: impl AsyncFn(TwoShards) -> bool) {
    assert!(holds(TwoShards::new(false)).await);
    assert!(!holds(TwoShards::new(true)).await, "the check passes even without locks");
}

#[tokio::test(start_paused = true)]
async fn the_stamps_of_a_log_are_in_commit_order() {
    assert_guarantee(async |shards| {
        shards.commit(append("first")).await;
        shards.write(append("second")).await;
        runtime::sleep(2 * FINISH_DELAY).await;
        shards.values(partition()).await == ["first", "second"]
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn the_tail_of_a_log_has_every_acknowledged_entry() {
    assert_guarantee(async |shards| {
        shards.write(append("first")).await;
        let read = shards.store.scan(ScanRequest::new(partition())).await.unwrap();
        shards.commit(append("second")).await;
        let tail = KeyRange { start: read.entries[0].key.successor(), ..partition() };
        shards.values(tail).await == ["second"]
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_and_its_watch_have_no_gap_or_overlap() {
    for range in [partition(), KeyRange::all()] {
        assert_guarantee(async |shards| {
            shards.commit(put("order", None)).await;
            shards.write(put("receipt", None)).await;
            let snapshot = Database::new(shards.store.clone()).snapshot_of(&range).await.unwrap();
            shards.write(put("refund", None)).await;
            let request = WatchRequest::new(range.clone());
            let stream = shards.store.watch_after(request, snapshot.position()).await.unwrap();
            snapshot.get_range(partition()).await.unwrap().entries.len() == 2
                && watched_keys(stream).await == [late("refund")]
        })
        .await;
    }
}

/// The watch guide documents this difference from a single shard.
#[tokio::test(start_paused = true)]
async fn a_watch_and_its_positions_follow_the_order_of_finishes() {
    let shards = TwoShards::new(false);
    let mut stream = shards.store.watch(WatchRequest::new(partition())).await.unwrap();
    shards.commit(put("order", None)).await;
    shards.write(put("receipt", None)).await;
    stream.next().await.unwrap();
    let position = stream.position().unwrap();
    assert_eq!(watched_keys(stream).await, [late("order")]);

    let past = Database::new(shards.store.clone()).snapshot_at(position);
    assert!(past.get(&late("receipt")).await.unwrap().is_some());
    assert_eq!(past.get(&late("order")).await.unwrap(), None);
}

#[tokio::test(start_paused = true)]
async fn a_lease_lists_an_acknowledged_key() {
    assert_guarantee(async |shards| {
        let lease = shards.lease().await;
        shards.commit(put("second", Some(lease))).await;
        let status = shards.store.time_to_live(lease, true).await.unwrap().unwrap();
        status.keys == [late("first"), late("second")]
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_revocation_spares_a_key_that_was_detached() {
    assert_guarantee(async |shards| {
        let lease = shards.lease().await;
        shards.commit(put("first", None)).await;
        shards.store.revoke(lease).await.unwrap().keys == 0
            && shards.values(partition()).await == ["first"]
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_revocation_deletes_a_key_that_was_attached() {
    assert_guarantee(async |shards| {
        let lease = shards.lease().await;
        shards.write(put("second", None)).await;
        shards.commit(put("second", Some(lease))).await;
        shards.store.revoke(lease).await.unwrap();
        shards.values(partition()).await.is_empty()
    })
    .await;
}
