//! The store as a simulated client uses it: with pauses, and its calls in the trace.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::access::KeySet;
use aspen_core::pacing::{Clients, ClusterLatencies};
use aspen_core::runtime::sim::sleep;
use aspen_core::turn::Turns;
use aspen_core::{
    CommitHints, GatherReply, GatherRequest, Key, KeyRange, KeyValue, KeyValueStore, Position,
    ReadAt, ReadConflict, ReadError, ReadReply, ReadRequest, Revision, ScanPage, ScanRequest,
    ShardId, Shards, Transaction, TransactionOutcome, WriteCommand, WriteError, WriteFailure,
};
use async_trait::async_trait;

use super::trace;
use crate::workload::SeededRandom;

/// What is said when the shards are asked for that [`KeyValueStore::shards`] does not give.
const ONE_SHARD: &str = "the store has one shard";

/// A client that thinks before each request.
pub(crate) struct ThinkingStore {
    pub(crate) store: Arc<dyn KeyValueStore>,
    pub(crate) number: u64,
    pub(crate) think_ms_max: u64,
    pub(crate) random: SeededRandom,
}

impl ThinkingStore {
    async fn think(&self) {
        let pause = self.random.below(self.think_ms_max + 1);
        if pause > 0 {
            sleep(Duration::from_millis(pause)).await;
        }
    }

    fn record<T, E: Debug>(&self, what: &'static str, result: &Result<T, E>, revision: u64) {
        trace::record(what, [self.number, u64::from(result.is_ok()), revision, 0]);
        if let Err(error) = result {
            trace::note("client", format!("{} {what}: {error:?}", self.number));
        }
    }
}

#[async_trait]
impl KeyValueStore for ThinkingStore {
    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        self.think().await;
        let result = self.store.read(request).await;
        self.record("read", &result, result.as_ref().map_or(0, |reply| reply.revision.get()));
        result
    }

    async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        self.think().await;
        let result = self.store.scan(request).await;
        self.record("scan", &result, result.as_ref().map_or(0, |page| page.revision.get()));
        result
    }

    async fn scan_first(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        self.think().await;
        let result = self.store.scan_first(request).await;
        self.record("first page", &result, result.as_ref().map_or(0, |page| page.revision.get()));
        result
    }

    async fn learn_shards(&self) -> Result<(), ReadError> {
        self.store.learn_shards().await
    }

    fn sole_shard(&self, range: &KeyRange) -> Option<ShardId> {
        self.store.sole_shard(range)
    }

    fn shards(&self) -> Option<&dyn Shards> {
        self.store.shards().map(|_| self as &dyn Shards)
    }

    async fn latencies(&self, clients: Clients) -> Option<ClusterLatencies> {
        self.store.latencies(clients).await
    }

    fn cluster_time_ms(&self) -> u64 {
        self.store.cluster_time_ms()
    }

    fn turns(&self, shard: ShardId) -> Option<&dyn Turns> {
        self.store.turns(shard)
    }

    async fn with_fixed_shards(
        &self,
        position: Option<&Position>,
    ) -> Result<Option<Arc<dyn KeyValueStore>>, ReadError> {
        let fixed = self.store.with_fixed_shards(position).await?;
        Ok(fixed.map(|store| {
            let Self { number, think_ms_max, .. } = *self;
            let random = self.random.fork();
            Arc::new(Self { store, number, think_ms_max, random }) as Arc<dyn KeyValueStore>
        }))
    }

    async fn gather(
        &self,
        request: &GatherRequest,
        at: Option<Revision>,
    ) -> Result<Option<GatherReply>, ReadError> {
        self.think().await;
        let result = self.store.gather(request, at).await;
        self.record("gather", &result, result.iter().flatten().map(|it| it.revision.get()).sum());
        result
    }

    async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError> {
        self.think().await;
        let result = self.store.write(command).await;
        self.record("write", &result, result.as_ref().map_or(0, |done| done.revision.get()));
        result
    }
}

/// The client's, once it knows that there are several.
#[async_trait]
impl Shards for ThinkingStore {
    fn owners(&self, range: &KeyRange) -> Vec<ShardId> {
        self.store.shards().map_or_else(Vec::new, |shards| shards.owners(range))
    }

    async fn read_at(
        &self,
        keys: Vec<Key>,
        at: &BTreeMap<ShardId, Revision>,
    ) -> Result<ReadAt<Vec<Option<KeyValue>>>, ReadError> {
        self.think().await;
        let shards = self.store.shards().ok_or_else(|| ReadError::Bug(ONE_SHARD.to_owned()))?;
        let result = shards.read_at(keys, at).await;
        self.record("read over shards", &result, 0);
        result
    }

    async fn read_at_or_by_lease(
        &self,
        keys: Vec<Key>,
        at: &BTreeMap<ShardId, Revision>,
    ) -> Result<ReadAt<Vec<Option<KeyValue>>>, ReadError> {
        self.think().await;
        let shards = self.store.shards().ok_or_else(|| ReadError::Bug(ONE_SHARD.to_owned()))?;
        let result = shards.read_at_or_by_lease(keys, at).await;
        self.record("lease read over shards", &result, 0);
        result
    }

    async fn scan_at(
        &self,
        request: ScanRequest,
        at: &BTreeMap<ShardId, Revision>,
    ) -> Result<ReadAt<ScanPage>, ReadError> {
        self.think().await;
        let shards = self.store.shards().ok_or_else(|| ReadError::Bug(ONE_SHARD.to_owned()))?;
        let result = shards.scan_at(request, at).await;
        self.record("scan over shards", &result, 0);
        result
    }

    async fn snapshot(&self, range: &KeyRange) -> Result<BTreeMap<ShardId, Revision>, WriteError> {
        self.think().await;
        let bug = || WriteError::not_applied(WriteFailure::Bug(ONE_SHARD.to_owned()));
        let result = self.store.shards().ok_or_else(bug)?.snapshot(range).await;
        self.record("snapshot of shards", &result, 0);
        result
    }

    async fn snapshot_of_keys(
        &self,
        keys: &KeySet,
        optional: &[ShardId],
    ) -> Result<BTreeMap<ShardId, Revision>, WriteError> {
        self.think().await;
        let bug = || WriteError::not_applied(WriteFailure::Bug(ONE_SHARD.to_owned()));
        let result = self.store.shards().ok_or_else(bug)?.snapshot_of_keys(keys, optional).await;
        self.record("snapshot of keys", &result, 0);
        result
    }

    async fn readable_keys(&self) -> Result<KeySet, ReadError> {
        let shards = self.store.shards().ok_or_else(|| ReadError::Bug(ONE_SHARD.to_owned()))?;
        shards.readable_keys().await
    }

    async fn commit(
        &self,
        coordinator: ShardId,
        parts: BTreeMap<ShardId, Transaction>,
    ) -> Result<Revision, WriteError> {
        self.think().await;
        let bug = || WriteError::not_applied(WriteFailure::Bug(ONE_SHARD.to_owned()));
        let result = self.store.shards().ok_or_else(bug)?.commit(coordinator, parts).await;
        self.record("commit over shards", &result, 0);
        result
    }

    async fn commit_with(
        &self,
        coordinator: ShardId,
        parts: BTreeMap<ShardId, Transaction>,
        hints: &CommitHints,
    ) -> Result<Revision, WriteError> {
        self.think().await;
        let bug = || WriteError::not_applied(WriteFailure::Bug(ONE_SHARD.to_owned()));
        let result =
            self.store.shards().ok_or_else(bug)?.commit_with(coordinator, parts, hints).await;
        self.record("commit over shards", &result, 0);
        result
    }

    async fn validate(
        &self,
        reads: BTreeMap<ShardId, Vec<ReadConflict>>,
    ) -> Result<(), WriteError> {
        self.think().await;
        let bug = || WriteError::not_applied(WriteFailure::Bug(ONE_SHARD.to_owned()));
        let result = self.store.shards().ok_or_else(bug)?.validate(reads).await;
        self.record("validate over shards", &result, 0);
        result
    }
}
