//! Leases beside a shard that answers late.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::access::KeySet;
use aspen_core::request::commit::TransactionEnd;
use aspen_core::{
    CommitReply, CommitStep, Key, KeyRange, KeyValueStore, LeaseGrant, LeaseId, LeaseRevocation,
    LeaseStatus, Leases, LoadStep, MemoryStore, Operation, Participant, PartsReply, PartsRequest,
    Pins, ReadConflict, ReadError, ReadReply, ReadRequest, Rejection, Revision, ScanPage,
    ScanRequest, ShardId, TransactionId, TransactionOutcome, Validation, Value, WriteCommand,
    WriteError, runtime,
};
use aspen_sharding::ShardedStore;
use aspen_txn::CrossShardStore;
use async_trait::async_trait;

#[derive(Default)]
struct SlowShard {
    store: MemoryStore,
    /// Grants are so slow that the lease ends in this other shard first.
    other: MemoryStore,
    keep_alive_takes: Duration,
    is_down: bool,
    /// Grants take effect, but report that their session has ended.
    loses_sessions: bool,
}

impl SlowShard {
    async fn reach(&self) -> Result<(), ReadError> {
        if self.is_down {
            runtime::sleep(Duration::from_secs(10)).await;
            return Err(ReadError::Unavailable("no quorum".to_owned()));
        }
        Ok(())
    }
}

/// Returns two shards, and a key of each. The second takes ten seconds for a keep-alive.
fn beside_a_failover() -> (CrossShardStore<SlowShard>, [Key; 2]) {
    let slow = SlowShard { keep_alive_takes: Duration::from_secs(10), ..Default::default() };
    let sharded = ShardedStore::new(vec![Arc::default(), Arc::new(slow)]).unwrap();
    let whole = CrossShardStore::over(&sharded);
    let key_of = |shard| {
        let mut keys = (0..).map(|number| Key::new(format!("{number}")).unwrap());
        keys.find(|key| whole.router().shard_for_key(key.as_bytes()) == ShardId::new(shard))
    };
    let keys = [0, 1].map(|shard| key_of(shard).unwrap());
    (whole, keys)
}

#[tokio::test(start_paused = true)]
async fn a_lease_outlives_a_failover_in_the_shard_of_its_copy() {
    let (whole, [home, key]) = beside_a_failover();
    let lease = whole.grant_for(&home, 1_000).await.unwrap().lease;
    let operations = vec![Operation::Put { key, value: Value::default(), lease: Some(lease) }];
    whole.write(WriteCommand::Batch { operations }).await.unwrap();
    for _ in 0..2 {
        assert_eq!(whole.keep_alive(vec![lease]).await.unwrap(), [Some(1_000)]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_lease_outlives_a_failover_at_the_home_of_another_in_its_batch() {
    let (whole, [healthy, slow]) = beside_a_failover();
    let short = whole.grant_for(&healthy, 1_000).await.unwrap().lease;
    let long = whole.grant_for(&slow, 60_000).await.unwrap().lease;
    for _ in 0..2 {
        assert_eq!(whole.keep_alive(vec![long, short]).await.unwrap(), [Some(60_000), Some(1_000)]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_shard_is_no_home_and_does_not_keep_the_keys_of_a_revoked_lease() {
    let shard = |is_down| Arc::new(SlowShard { is_down, ..Default::default() });
    let whole = CrossShardStore::new([true, false, false].map(shard).to_vec()).unwrap();
    let (keys, soon) = (super::support::Cluster::new(3).key_in_each(), Duration::from_secs(1));
    for key in keys[1..].iter().cycle().take(40) {
        let lease = runtime::timeout(soon, whole.grant(None, 60_000)).await.unwrap().unwrap().lease;
        assert_ne!(whole.router().shard_for_lease(lease), ShardId::new(0));
        let put = Operation::Put { key: key.clone(), value: Value::default(), lease: Some(lease) };
        whole.write(WriteCommand::Batch { operations: vec![put] }).await.unwrap();
        let _ = runtime::timeout(soon, whole.revoke(lease)).await;
        assert_eq!(whole.get(key.clone()).await.unwrap(), None);
    }
}

#[tokio::test]
async fn a_key_is_not_attached_to_a_lease_that_ended_while_it_was_copied() {
    let stores = [MemoryStore::new(), MemoryStore::new()];
    let shard = |own: usize| SlowShard {
        store: stores[own].clone(),
        other: stores[1 - own].clone(),
        ..Default::default()
    };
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

#[tokio::test]
async fn a_write_succeeds_although_the_grant_of_a_copy_loses_its_session() {
    let shard = |loses_sessions| Arc::new(SlowShard { loses_sessions, ..Default::default() });
    let whole = CrossShardStore::new([false, true].map(shard).to_vec()).unwrap();
    let keys = super::support::Cluster::new(2).key_in_each();
    let lease = Some(whole.grant_for(&keys[0], 60_000).await.unwrap().lease);
    let put = Operation::Put { key: keys[1].clone(), value: Value::default(), lease };
    whole.write(WriteCommand::Batch { operations: vec![put] }).await.unwrap();
    assert_eq!(whole.get(keys[1].clone()).await.unwrap().unwrap().lease, lease);
}

#[async_trait]
impl Leases for SlowShard {
    async fn grant(&self, lease: Option<LeaseId>, ttl_ms: u64) -> Result<LeaseGrant, WriteError> {
        self.other.revoke_lease(lease.unwrap());
        let granted = self.store.grant(lease, ttl_ms).await?;
        if self.loses_sessions {
            return Err(WriteError::maybe_applied(Rejection::SessionExpired));
        }
        Ok(granted)
    }

    async fn keep_alive(&self, leases: Vec<LeaseId>) -> Result<Vec<Option<u64>>, ReadError> {
        runtime::sleep(self.keep_alive_takes).await;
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
        self.reach().await?;
        self.store.time_to_live(lease, with_keys).await
    }

    async fn list(&self) -> Result<Vec<LeaseId>, ReadError> {
        self.store.list().await
    }
}

#[async_trait]
impl Pins for SlowShard {
    async fn pin(&self, lease: LeaseId, at: Option<Revision>) -> Result<Revision, WriteError> {
        self.store.pin(lease, at).await
    }
}

#[async_trait]
impl KeyValueStore for SlowShard {
    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        self.reach().await?;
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
impl Participant for SlowShard {
    async fn commit_step(&self, step: CommitStep) -> Result<CommitReply, WriteError> {
        self.store.commit_step(step).await
    }

    async fn validate(&self, reads: Vec<ReadConflict>) -> Result<Validation, ReadError> {
        self.store.validate(reads).await
    }

    fn pins(&self) -> Option<&dyn Pins> {
        Some(self)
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
