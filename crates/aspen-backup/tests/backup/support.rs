//! Stores of several shards in memory, and everything that can be read of them.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io::Cursor;
use std::sync::Arc;
use std::time::Duration;

use aspen_backup::{
    BackupError, BackupReader, Moment, RestoreOptions, RestoreSummary, StoreShards, back_up,
    restore,
};
use aspen_core::{
    Key, KeyRange, KeyValue, KeyValueStore, LeaseId, MemoryStore, ReadError, Revision, ScanRequest,
    Value, runtime,
};
use aspen_sharding::ShardedStore;
use aspen_txn::CrossShardStore;

/// A store of several shards.
pub(crate) struct Shards {
    pub(crate) stores: Vec<Arc<MemoryStore>>,
    pub(crate) whole: CrossShardStore<MemoryStore>,
    pub(crate) shards: StoreShards,
}

pub(crate) fn key(text: &str) -> Key {
    Key::try_from(text).unwrap()
}

pub(crate) fn value(text: &str) -> Value {
    Value::try_from(text).unwrap()
}

/// A key without the lease of its own, whose id depends on the shard.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Seen {
    entry: KeyValue,
    ttl_ms: Option<u64>,
}

/// Every key of a shard, once no transaction holds any.
pub(crate) async fn entries(store: &MemoryStore) -> Vec<KeyValue> {
    let mut request = ScanRequest::new(KeyRange::all());
    let mut found = Vec::new();
    loop {
        let page = match store.scan(request.clone()).await {
            Err(ReadError::LockHeld(_)) => {
                tokio::task::yield_now().await;
                continue;
            }
            page => page.unwrap(),
        };
        found.extend(page.entries);
        request.cursor = page.cursor;
        if request.cursor.is_none() {
            return found;
        }
    }
}

/// Slows a paused clock to real time while a base is being written. Tokio does not wait for the
/// writer's thread, so minutes would pass whenever that thread has to wait for a core.
#[allow(clippy::disallowed_methods, reason = "waits for a real thread")]
pub(crate) async fn slow_clock_while(is_writing: impl Fn() -> bool) -> Infallible {
    const STEP: Duration = Duration::from_millis(5);
    loop {
        // Long enough that a test's writes can still overlap with a base.
        runtime::sleep(Duration::from_millis(190)).await;
        while is_writing() {
            runtime::spawn_blocking(|| std::thread::sleep(STEP)).await.unwrap();
            runtime::sleep(STEP).await;
        }
    }
}

impl Shards {
    pub(crate) fn new(count: usize) -> Self {
        Self::of((0..count).map(|_| Arc::new(MemoryStore::new())).collect())
    }

    /// Returns an independent copy, like a snapshot of a machine.
    pub(crate) fn fork(&self) -> Self {
        Self::of(self.stores.iter().map(|store| Arc::new(store.fork())).collect())
    }

    /// Returns the same keys in other shards, whose revisions are higher, as after a resize.
    pub(crate) async fn resized(&self, count: usize) -> Self {
        let resized = Self::new(count);
        resized.restore(&self.backup().await, &Default::default()).await.unwrap();
        resized
    }

    fn of(stores: Vec<Arc<MemoryStore>>) -> Self {
        let sharded = ShardedStore::new(stores.clone()).unwrap();
        let whole = CrossShardStore::over(&sharded);
        Self { stores, whole, shards: StoreShards::new(&sharded) }
    }

    /// Every key, with the TTL of its lease.
    pub(crate) async fn keys(&self) -> Vec<Seen> {
        let mut seen = Vec::new();
        for store in &self.stores {
            let terms: BTreeMap<LeaseId, u64> =
                store.granted_leases().into_iter().map(|(it, ttl)| (it.lease, ttl)).collect();
            seen.extend(entries(store).await.into_iter().map(|mut entry| {
                let ttl_ms = entry.lease.map(|lease| terms[&lease]);
                entry.lease = entry.lease.filter(|lease| !lease.is_private());
                Seen { entry, ttl_ms }
            }));
        }
        seen.sort_by(|a, b| a.entry.key.cmp(&b.entry.key));
        seen
    }

    /// The leases of clients, with their TTLs.
    pub(crate) fn leases(&self) -> BTreeMap<LeaseId, u64> {
        let all = self.stores.iter().flat_map(|store| store.granted_leases());
        let shared = all.filter(|(granted, _)| !granted.lease.is_private());
        shared.map(|(granted, ttl_ms)| (granted.lease, ttl_ms)).collect()
    }

    pub(crate) fn highest_revision(&self) -> Revision {
        self.stores.iter().map(|store| store.revision()).max().unwrap()
    }

    /// A backup of the newest state.
    pub(crate) async fn backup(&self) -> Vec<u8> {
        let moment = Moment::newest(&self.shards).await.unwrap();
        let (file, summary) =
            back_up(&self.shards, &moment, Vec::new(), &Arc::default()).await.unwrap();
        assert_eq!(summary.len_bytes, file.len() as u64);
        moment.release().await;
        file
    }

    pub(crate) async fn restore(
        &self,
        backup: &[u8],
        options: &RestoreOptions,
    ) -> Result<RestoreSummary, BackupError> {
        let reader = BackupReader::open(Cursor::new(backup.to_vec()))?;
        restore(&self.shards, reader, options, &Arc::default()).await
    }
}
