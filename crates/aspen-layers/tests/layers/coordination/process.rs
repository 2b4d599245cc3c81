//! A simulated process that shares a store with others, and can be disconnected from it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use aspen_core::{
    KeyRange, KeyValueStore, LeaseGrant, LeaseId, LeaseRevocation, LeaseStatus, Leases,
    MemoryStore, ReadError, ReadReply, ReadRequest, ScanPage, ScanRequest, TransactionOutcome,
    Watch, WatchError, WatchRequest, WatchStream, WriteCommand, WriteError, WriteFailure,
};
use aspen_layers::coordination::Coordinator;
use aspen_txn::CrossShardStore;
use async_trait::async_trait;

/// How long what a process holds outlives it in these tests.
pub(crate) const TTL: Duration = Duration::from_secs(3);

/// The connection of one process to a store. A disconnected process is like a paused or dead one:
/// none of its requests arrive.
#[derive(Clone)]
pub(crate) struct Process {
    pub(crate) store: CrossShardStore<MemoryStore>,
    shards: Vec<Arc<MemoryStore>>,
    is_disconnected: Arc<AtomicBool>,
    /// Counts the requests of all processes, except those of transactions.
    pub(crate) requests: Arc<AtomicU64>,
}

impl Default for Process {
    fn default() -> Self {
        let shards: Vec<Arc<MemoryStore>> = (0..super::SHARDS).map(|_| Arc::default()).collect();
        let store = CrossShardStore::new(shards.clone()).unwrap();
        Self { store, shards, is_disconnected: Arc::default(), requests: Arc::default() }
    }
}

impl Process {
    /// Another process with the same store.
    pub(crate) fn other(&self) -> Self {
        Self { is_disconnected: Arc::default(), ..self.clone() }
    }

    /// Drops all history.
    pub(crate) fn compact(&self) {
        for shard in &self.shards {
            shard.compact(shard.revision()).unwrap();
        }
    }

    pub(crate) fn disconnect(&self) {
        self.is_disconnected.store(true, Ordering::SeqCst);
    }

    pub(crate) fn coordinator(&self) -> Coordinator {
        Coordinator::new(Arc::new(self.clone())).with_ttl(TTL).unwrap()
    }

    /// How many keys there are.
    pub(crate) async fn keys(&self) -> usize {
        let scan = ScanRequest::new(KeyRange::all());
        self.store.scan(scan).await.unwrap().entries.len()
    }

    /// Lets a request arrive, sometimes after those of others.
    async fn arrive(&self) -> Result<(), ReadError> {
        self.requests.fetch_add(1, Ordering::SeqCst);
        for _ in 0..random_below(3) {
            tokio::task::yield_now().await;
        }
        match self.is_disconnected.load(Ordering::SeqCst) {
            true => Err(ReadError::Unavailable("cut off".to_owned())),
            false => Ok(()),
        }
    }

    async fn arrive_to_write(&self) -> Result<(), WriteError> {
        let failure = |_| WriteFailure::Unavailable("cut off".to_owned());
        self.arrive().await.map_err(failure).map_err(WriteError::not_applied)
    }
}

#[async_trait]
impl KeyValueStore for Process {
    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        self.arrive().await?;
        self.store.read(request).await
    }

    async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        self.arrive().await?;
        self.store.scan(request).await
    }

    async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError> {
        self.arrive_to_write().await?;
        self.store.write(command).await
    }

    fn sole_shard(&self, range: &KeyRange) -> Option<aspen_core::ShardId> {
        self.store.sole_shard(range)
    }

    /// Transactions reach the shards directly, so a process that is cut off must not find them.
    fn shards(&self) -> Option<&dyn aspen_core::Shards> {
        self.store.shards().filter(|_| !self.is_disconnected.load(Ordering::SeqCst))
    }
}

#[async_trait]
impl Watch for Process {
    async fn watch(&self, request: WatchRequest) -> Result<WatchStream, WatchError> {
        self.arrive().await.map_err(|error| WatchError::Unavailable(error.to_string()))?;
        self.store.watch(request).await
    }
}

#[async_trait]
impl Leases for Process {
    async fn grant(&self, lease: Option<LeaseId>, ttl_ms: u64) -> Result<LeaseGrant, WriteError> {
        self.arrive_to_write().await?;
        self.store.grant(lease, ttl_ms).await
    }

    async fn keep_alive(&self, leases: Vec<LeaseId>) -> Result<Vec<Option<u64>>, ReadError> {
        self.arrive().await?;
        self.store.keep_alive(leases).await
    }

    async fn revoke(&self, lease: LeaseId) -> Result<LeaseRevocation, WriteError> {
        self.arrive_to_write().await?;
        self.store.revoke(lease).await
    }

    async fn time_to_live(
        &self,
        lease: LeaseId,
        with_keys: bool,
    ) -> Result<Option<LeaseStatus>, ReadError> {
        self.arrive().await?;
        self.store.time_to_live(lease, with_keys).await
    }

    async fn list(&self) -> Result<Vec<LeaseId>, ReadError> {
        self.arrive().await?;
        self.store.list().await
    }
}

/// Lets all other tasks run until they wait for something.
pub(crate) async fn let_tasks_run() {
    aspen_core::runtime::sleep(Duration::from_millis(500)).await;
}

/// A random number below `end`, for the choices of randomized tests.
pub(crate) fn random_below(end: u64) -> u64 {
    aspen_core::runtime::random_u64() % end
}
