//! Shards whose answers take time, and sometimes get lost.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use aspen_backup::StoreShards;
use aspen_core::access::KeySet;
use aspen_core::request::commit::TransactionEnd;
use aspen_core::{
    CommitReply, CommitStep, KeyRange, KeyValueStore, LeaseGrant, LeaseId, LeaseRevocation,
    LeaseStatus, Leases, LoadStep, MemoryStore, Participant, PartsReply, PartsRequest, Pins,
    ReadConflict, ReadError, ReadReply, ReadRequest, Revision, ScanPage, ScanRequest, ShardId,
    TransactionId, TransactionOutcome, Validation, Watch, WatchError, WatchRequest, WatchStream,
    WriteCommand, WriteError, WriteFailure, runtime,
};
use aspen_sharding::{Router, ShardedStore};
use async_trait::async_trait;

use crate::support::Shards;

/// A shard behind a bad network.
pub(crate) struct ShakyShard {
    store: Arc<MemoryStore>,
    shard: ShardId,
    router: Router,
    drawn: AtomicU64,
    /// The TTL that it reports for every lease that has ended. A `MemoryStore` keeps none.
    ended_ttl_ms: Option<u64>,
}

/// The shards of a store behind a bad network, which a seed decides on.
pub(crate) fn shaky(shards: &Shards, seed: u64) -> StoreShards {
    shaky_with(shards, seed, None)
}

pub(crate) fn shaky_with(shards: &Shards, seed: u64, ended_ttl_ms: Option<u64>) -> StoreShards {
    let shard = |(place, store): (u16, &Arc<MemoryStore>)| {
        let drawn = AtomicU64::new(seed.wrapping_mul(1_000).wrapping_add(place.into()));
        let (shard, router) = (ShardId::new(place), shards.whole.router());
        Arc::new(ShakyShard { store: store.clone(), shard, router, drawn, ended_ttl_ms })
    };
    let shards = (0..).zip(&shards.stores).map(shard).collect();
    StoreShards::new(&ShardedStore::new(shards).unwrap())
}

impl ShakyShard {
    /// A number of the generator SplitMix64.
    fn draw(&self) -> u64 {
        let state = self.drawn.fetch_add(0x9E37_79B9_7F4A_7C15, Ordering::Relaxed);
        let mixed = (state ^ (state >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ (mixed >> 31)
    }

    /// Waits; answers whether the message is lost.
    async fn send(&self) -> bool {
        runtime::sleep(Duration::from_millis(self.draw() % 6)).await;
        self.draw().is_multiple_of(12)
    }

    async fn ask(&self) -> Result<(), ReadError> {
        match self.send().await {
            true => Err(ReadError::Unavailable("lost".to_owned())),
            false => Ok(()),
        }
    }
}

fn lost() -> WriteFailure {
    WriteFailure::Timeout("lost".to_owned())
}

#[async_trait]
impl KeyValueStore for ShakyShard {
    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        self.ask().await?;
        self.store.read(request).await
    }

    async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        self.ask().await?;
        let owners = self.router.shards_for_range(&request.range);
        assert!(owners.contains(self.shard), "a node would refuse {:?}", request.range);
        // Few keys a page, so that there are many pages.
        let limit = request.limit.min(1 + self.draw() as u32 % 7);
        self.store.scan(ScanRequest { limit, ..request }).await
    }

    async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError> {
        self.store.write(command).await
    }

    fn sole_shard(&self, range: &KeyRange) -> Option<ShardId> {
        self.store.sole_shard(range)
    }
}

#[async_trait]
impl Participant for ShakyShard {
    async fn commit_step(&self, step: CommitStep) -> Result<CommitReply, WriteError> {
        self.store.commit_step(step).await
    }

    async fn validate(&self, reads: Vec<ReadConflict>) -> Result<Validation, ReadError> {
        self.store.validate(reads).await
    }

    async fn parts(&self, request: PartsRequest) -> Result<PartsReply, ReadError> {
        self.store.parts(request).await
    }

    fn pins(&self) -> Option<&dyn Pins> {
        if self.ended_ttl_ms.is_some() { Some(self) } else { self.store.pins() }
    }

    async fn load(&self, step: LoadStep) -> Result<bool, WriteError> {
        if self.send().await {
            return Err(WriteError::not_applied(lost()));
        }
        let loaded = self.store.load(step).await;
        match self.send().await {
            true => Err(WriteError::maybe_applied(lost())),
            false => loaded,
        }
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

    fn chooses_lease_ids(&self) -> bool {
        false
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
impl Watch for ShakyShard {
    async fn watch(&self, request: WatchRequest) -> Result<WatchStream, WatchError> {
        match self.send().await {
            true => Err(WatchError::Unavailable("lost".to_owned())),
            false => self.store.watch(request).await,
        }
    }
}

#[async_trait]
impl Leases for ShakyShard {
    async fn grant(&self, lease: Option<LeaseId>, ttl_ms: u64) -> Result<LeaseGrant, WriteError> {
        self.store.grant(lease, ttl_ms).await
    }

    async fn keep_alive(&self, leases: Vec<LeaseId>) -> Result<Vec<Option<u64>>, ReadError> {
        self.store.keep_alive(leases).await
    }

    async fn revoke(&self, lease: LeaseId) -> Result<LeaseRevocation, WriteError> {
        self.store.revoke(lease).await
    }

    async fn time_to_live(
        &self,
        lease: LeaseId,
        with_keys: bool,
    ) -> Result<Option<LeaseStatus>, ReadError> {
        self.ask().await?;
        self.store.time_to_live(lease, with_keys).await
    }

    async fn granted_ttls(
        &self,
        leases: Vec<LeaseId>,
        _: Revision,
    ) -> Result<Option<Vec<Option<u64>>>, ReadError> {
        Ok(Some(vec![self.ended_ttl_ms; leases.len()]))
    }

    async fn list(&self) -> Result<Vec<LeaseId>, ReadError> {
        self.store.list().await
    }
}

#[async_trait]
impl Pins for ShakyShard {
    async fn pin(&self, lease: LeaseId, at: Option<Revision>) -> Result<Revision, WriteError> {
        self.store.pin(lease, at).await
    }
}
