//! Client load during faults, and the check of what the clients saw.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use aspen_client::Client;
use aspen_core::turn::Turns;
use aspen_core::{
    KeyRange, KeyValueStore, Position, ReadError, ReadReply, ReadRequest, ScanPage, ScanRequest,
    ShardId, Shards, TransactionOutcome, WriteCommand, WriteError,
};
use aspen_tests::ProcessCluster;
use aspen_tests::check::Violation;
use aspen_tests::history::{ClientId, Recorder};
use aspen_tests::workload::{self, Context, SeededRandom, Stop, Workload};
use async_trait::async_trait;
use tokio::task::JoinHandle;

/// How many clients run each workload.
const CLIENTS: u64 = 3;

/// How long the next writes may take to be acknowledged: many elections.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(60);

/// Workloads on a cluster, each run by several clients that share one connection.
pub(crate) struct Load {
    client: Client,
    store: Arc<CountingStore>,
    recorder: Recorder,
    random: SeededRandom,
    stop: Stop,
    workloads: Vec<Arc<dyn Workload>>,
    clients: Vec<JoinHandle<Result<(), Violation>>>,
}

impl Load {
    /// Starts workloads by name. The seed determines the clients' choices, but not their timing.
    pub(crate) async fn start(cluster: &ProcessCluster, names: &[&str], seed: u64) -> Self {
        let workloads = names.iter().map(|name| workload::named(name).unwrap()).collect();
        Self::start_all(cluster, workloads, seed).await
    }

    pub(crate) async fn start_all(
        cluster: &ProcessCluster,
        workloads: Vec<Arc<dyn Workload>>,
        seed: u64,
    ) -> Self {
        let client = cluster.client().await;
        let store = CountingStore { store: Arc::new(client.clone()), acknowledged: Arc::default() };
        let mut load = Self {
            client,
            store: Arc::new(store),
            recorder: Recorder::new(),
            random: SeededRandom::new(seed),
            stop: Stop::new(),
            workloads,
            clients: Vec::new(),
        };
        load.begin().await;
        load
    }

    async fn begin(&mut self) {
        for workload in self.workloads.clone() {
            workload.prepare(&self.context(0)).await.unwrap();
            for client in 0..CLIENTS {
                let (workload, context) = (workload.clone(), self.context(client));
                self.clients.push(tokio::spawn(async move { workload.run(context).await }));
            }
        }
    }

    fn context(&self, client: u64) -> Context {
        Context {
            client: ClientId(client),
            clients: CLIENTS,
            store: self.store.clone(),
            watch: Arc::new(self.client.clone()),
            leases: Arc::new(self.client.clone()),
            history: Duration::from_secs(300),
            recorder: self.recorder.clone(),
            random: self.random.fork(),
            stop: self.stop.clone(),
        }
    }

    /// Waits until so many more writes are acknowledged: the cluster serves.
    pub(crate) async fn more_writes(&self, count: u64, cluster: &ProcessCluster) {
        let acknowledged = || self.store.acknowledged.load(Ordering::SeqCst);
        let target = acknowledged() + count;
        let waited = tokio::time::timeout(PROGRESS_TIMEOUT, async {
            while acknowledged() < target && !self.clients.iter().any(JoinHandle::is_finished) {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        });
        if waited.await.is_err() {
            cluster.fail(&format!("only {} of {target} writes were acknowledged", acknowledged()));
        }
    }

    /// Stops the clients and checks the invariants.
    pub(crate) async fn finish(mut self, cluster: &ProcessCluster) {
        self.stop.set();
        for client in std::mem::take(&mut self.clients) {
            client.await.unwrap().unwrap_or_else(|violation| cluster.fail(&violation.to_string()));
        }
        for workload in &self.workloads {
            let judged = workload.check(&self.context(0)).await;
            judged.unwrap_or_else(|violation| cluster.fail(&violation.to_string()));
        }
        self.client.close().await;
    }
}

/// A client that counts the writes that were acknowledged.
struct CountingStore {
    store: Arc<dyn KeyValueStore>,
    acknowledged: Arc<AtomicU64>,
}

#[async_trait]
impl KeyValueStore for CountingStore {
    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        self.store.read(request).await
    }

    async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        self.store.scan(request).await
    }

    async fn scan_first(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        self.store.scan_first(request).await
    }

    async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError> {
        let outcome = self.store.write(command).await?;
        self.acknowledged.fetch_add(1, Ordering::SeqCst);
        Ok(outcome)
    }

    // Without these three methods a transaction assumes a single shard, and is not isolated.
    async fn learn_shards(&self) -> Result<(), ReadError> {
        self.store.learn_shards().await
    }

    fn sole_shard(&self, range: &KeyRange) -> Option<ShardId> {
        self.store.sole_shard(range)
    }

    fn shards(&self) -> Option<&dyn Shards> {
        self.store.shards()
    }

    fn turns(&self, shard: ShardId) -> Option<&dyn Turns> {
        self.store.turns(shard)
    }

    async fn with_fixed_shards(
        &self,
        position: Option<&Position>,
    ) -> Result<Option<Arc<dyn KeyValueStore>>, ReadError> {
        // Transactions commit through the returned store, so it counts too.
        let fixed = self.store.with_fixed_shards(position).await?;
        let acknowledged = self.acknowledged.clone();
        Ok(fixed.map(|store| Arc::new(Self { store, acknowledged }) as Arc<dyn KeyValueStore>))
    }
}
