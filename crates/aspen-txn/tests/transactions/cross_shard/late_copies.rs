//! Copies of a lease that are granted after it has ended at its home.

use std::sync::Arc;

use aspen_core::{
    CommitReply, CommitStep, Key, KeyRange, KeyValueStore, LeaseGrant, LeaseId, LeaseRevocation,
    LeaseStatus, Leases, MemoryStore, Operation, Participant, Pins, ReadConflict, ReadError,
    ReadReply, ReadRequest, Rejection, Revision, ScanPage, ScanRequest, ShardId,
    TransactionOutcome, Validation, Value, WriteCommand, WriteError,
};
use aspen_sharding::ShardedStore;
use aspen_txn::CrossShardStore;
use async_trait::async_trait;

/// A shard whose grants are so slow that the lease ends in the other shard first.
struct SlowToGrant {
    store: MemoryStore,
    other: MemoryStore,
}

#[tokio::test]
async fn a_key_is_not_attached_to_a_lease_that_ended_while_it_was_copied() {
    let stores = [MemoryStore::new(), MemoryStore::new()];
    let shard =
        |own: usize| SlowToGrant { store: stores[own].clone(), other: stores[1 - own].clone() };
    let sharded = ShardedStore::new(vec![Arc::new(shard(0)), Arc::new(shard(1))]).unwrap();
    let whole = CrossShardStore::over(&sharded);
    let key = Key::try_from("key").unwrap();
    let router = whole.router();
    let is_elsewhere =
        |lease| router.shard_for_lease(lease) != router.shard_for_key(key.as_bytes());
    let lease = whole.grant(Some(LeaseId::draw_until(is_elsewhere)), 60_000).await.unwrap().lease;

    let operations = vec![Operation::Put { key, value: Value::default(), lease: Some(lease) }];
    let refused = whole.write(WriteCommand::Batch { operations }).await.unwrap_err();
    assert_eq!(refused, WriteError::not_applied(Rejection::NoSuchLease { lease }));
    assert!(stores.iter().all(|store| store.granted_leases().is_empty()));
}

#[async_trait]
impl Leases for SlowToGrant {
    async fn grant(&self, lease: Option<LeaseId>, ttl_ms: u64) -> Result<LeaseGrant, WriteError> {
        self.other.revoke_lease(lease.unwrap());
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
        self.store.time_to_live(lease, with_keys).await
    }

    async fn list(&self) -> Result<Vec<LeaseId>, ReadError> {
        self.store.list().await
    }
}

#[async_trait]
impl Pins for SlowToGrant {
    async fn pin(&self, lease: LeaseId, at: Option<Revision>) -> Result<Revision, WriteError> {
        self.store.pin(lease, at).await
    }
}

#[async_trait]
impl KeyValueStore for SlowToGrant {
    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        self.store.read(request).await
    }

    async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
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
impl Participant for SlowToGrant {
    async fn commit_step(&self, step: CommitStep) -> Result<CommitReply, WriteError> {
        self.store.commit_step(step).await
    }

    async fn validate(&self, reads: Vec<ReadConflict>) -> Result<Validation, ReadError> {
        self.store.validate(reads).await
    }

    fn pins(&self) -> Option<&dyn Pins> {
        Some(self)
    }
}
