//! Shards that take virtual time for each round trip, and count their proposals and turns.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::access::KeySet;
use aspen_core::request::commit::TransactionEnd;
use aspen_core::turn::{Claim, ClaimGuard, Grant, Turns};
use aspen_core::{
    CommitReply, CommitStep, Consistency, Key, KeyRange, KeyValueStore, LoadStep, MemoryStore,
    Participant, PartsReply, PartsRequest, Pins, ReadConflict, ReadError, ReadReply, ReadRequest,
    Revision, ScanPage, ScanRequest, ShardId, Transaction, TransactionId, TransactionOutcome,
    Validation, WriteCommand, WriteError, runtime,
};
use aspen_txn::{CrossShardStore, Database};
use async_trait::async_trait;
use parking_lot::Mutex;

use super::support::Cluster;

pub(crate) const ROUND_TRIP: Duration = Duration::from_millis(10);

#[derive(Default)]
pub(crate) struct MeteredShard {
    pub(crate) store: MemoryStore,
    pub(crate) meter: Mutex<Meter>,
}

#[derive(Default)]
pub(crate) struct Meter {
    pub(crate) proposals: u32,
    pub(crate) turns: u32,
    pub(crate) renewals: u32,
    /// Lease reads see the empty store, as on a leader that was deposed long ago.
    pub(crate) has_stale_lease: bool,
    pub(crate) refuses_hints: bool,
    pub(crate) has_silent_queue: bool,
    /// An abort overtakes the next prepare.
    pub(crate) aborts_next: bool,
    /// How much longer a decide takes to arrive.
    pub(crate) decide_delay: Duration,
}

pub(crate) struct Metered {
    pub(crate) shards: Vec<Arc<MeteredShard>>,
    /// A key in each shard.
    pub(crate) keys: Vec<Key>,
    pub(crate) database: Database,
}

impl Metered {
    pub(crate) fn new(count: usize) -> Self {
        let shards: Vec<Arc<MeteredShard>> = (0..count).map(|_| Arc::default()).collect();
        let database = Database::new(Arc::new(CrossShardStore::new(shards.clone()).unwrap()));
        Self { shards, keys: Cluster::new(count).key_in_each(), database }
    }

    /// Returns the caller's round trips, and each shard's proposals including the clean-up.
    pub(crate) async fn cost<T, E: std::fmt::Debug>(
        &self,
        call: impl Future<Output = Result<T, E>>,
    ) -> (u128, Vec<u32>) {
        let began = runtime::now();
        call.await.unwrap();
        let round_trips = runtime::now().duration_since(began).as_millis() / ROUND_TRIP.as_millis();
        runtime::sleep(Duration::from_secs(5)).await;
        assert!(self.shards.iter().all(|shard| shard.store.held_transactions().is_empty()));
        let taken =
            self.shards.iter().map(|shard| std::mem::take(&mut shard.meter.lock().proposals));
        (round_trips, taken.collect())
    }
}

impl MeteredShard {
    async fn reach(&self, consistency: Consistency) -> Consistency {
        let needs_quorum = consistency == Consistency::Linearizable;
        runtime::sleep(ROUND_TRIP * (1 + u32::from(needs_quorum))).await;
        let is_stale = consistency == Consistency::Lease && self.meter.lock().has_stale_lease;
        if is_stale { Consistency::AtRevision(Revision::ZERO) } else { consistency }
    }

    async fn replicate(&self) {
        self.meter.lock().proposals += 1;
        runtime::sleep(ROUND_TRIP * 2).await;
    }
}

#[async_trait]
impl KeyValueStore for MeteredShard {
    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        let consistency = self.reach(request.consistency).await;
        self.store.read(ReadRequest { consistency, ..request }).await
    }

    async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        let consistency = self.reach(request.consistency).await;
        self.store.scan(ScanRequest { consistency, ..request }).await
    }

    async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError> {
        self.replicate().await;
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
impl Participant for MeteredShard {
    async fn commit_step(&self, step: CommitStep) -> Result<CommitReply, WriteError> {
        self.replicate().await;
        if matches!(step, CommitStep::Decide { .. }) {
            let delay = self.meter.lock().decide_delay;
            if !delay.is_zero() {
                runtime::sleep(delay).await;
            }
        }
        if let CommitStep::Prepare { id, .. } = step
            && std::mem::take(&mut self.meter.lock().aborts_next)
        {
            self.store.execute_step(&CommitStep::Resolve { id, abort: true }, id.begun_ms);
        }
        self.store.commit_step(step).await
    }

    async fn validate(&self, reads: Vec<ReadConflict>) -> Result<Validation, ReadError> {
        self.reach(Consistency::Linearizable).await;
        self.store.validate(reads).await
    }

    async fn renew_locks(&self, _: TransactionId) -> bool {
        let mut meter = self.meter.lock();
        meter.renewals += 1;
        !meter.refuses_hints
    }

    async fn validate_now(&self, reads: Vec<ReadConflict>) -> Option<Validation> {
        self.validate(reads).await.ok().filter(|_| !self.meter.lock().refuses_hints)
    }

    async fn end_transactions(&self, _: Vec<TransactionEnd>) -> bool {
        false
    }

    async fn parts(&self, request: PartsRequest) -> Result<PartsReply, ReadError> {
        self.store.parts(request).await
    }

    fn pins(&self) -> Option<&dyn Pins> {
        None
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
impl Turns for MeteredShard {
    fn is_contended(&self, _: &Transaction) -> bool {
        false
    }

    fn open_claim(&self, _: TransactionId) -> Option<ClaimGuard> {
        Some(Box::new(()))
    }

    async fn take(&self, _: Claim) -> Option<Grant> {
        self.meter.lock().turns += 1;
        Some(Grant { waits: 0, values: None })
    }

    fn is_responsive(&self) -> bool {
        !self.meter.lock().has_silent_queue
    }

    async fn protect(&self, _: Claim) {}
}
