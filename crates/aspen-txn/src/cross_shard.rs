//! A store over many shards, with transactions that span them.
//!
//! They commit in two phases, after Sinfonia's mini-transactions. `docs/protocol/commit.md` says
//! what each step is for.

mod commit;
mod end_lists;
mod finisher;
mod keep_alive;
mod lease_home;
mod leases;
mod lock_renewal;
mod lock_wait;
mod lock_waiting_store;
mod options;
mod read;
mod resolver;
mod shards;
mod short_scan;
mod snapshot;
mod snapshot_lock;
mod split;
mod unlogged_reads;
mod watch;
mod write;

use std::sync::Arc;

use aspen_core::turn::Turns;
use aspen_core::{
    InvalidRequest, KeyRange, KeyValueStore, LockHeld, Participant, ReadError, ReadReply,
    ReadRequest, ScanPage, ScanRequest, ShardId, Shards, TransactionOutcome, WriteCommand,
    WriteError,
};
use aspen_sharding::{InvalidShardCount, Router, ShardedStore};
use async_trait::async_trait;

use commit::Coordinator;
use leases::{LeaseShards, attached, leases_of};
use lock_waiting_store::LockWaitingStore;
use resolver::Resolver;

pub(crate) use commit::Patience;
pub use options::{COMMIT_WAIT_MS_MAX, CommitOptions};

/// A store that combines one participant per shard and supports cross-shard transactions.
///
/// It is a [`ShardedStore`] whose writes can span any number of shards atomically, so
/// [`crate::Database`] can run transactions on any keys. With a single shard, it behaves as that
/// shard's store.
///
/// * A single-shard write is one entry in that shard's log. A cross-shard write takes two rounds,
///   and the revisions in its reply are [`aspen_core::Revision::OF_SEVERAL_SHARDS`].
/// * A request that encounters a transaction lock waits for the holder to finish, and resolves the
///   holder if its coordinator appears to have failed. After [`CommitOptions::wait_ms`], the
///   request fails with [`aspen_core::LockHeld`] and can be retried.
/// * Leases are store-wide: keys in any shard can be attached to one ([`aspen_core::Leases`]).
/// * A linearizable multi-key read, count or scan returns one state of all its shards, and so do a
///   scan's later pages. If writes keep interfering, it briefly locks its keys, as a
///   [`crate::Snapshot`] does.
///
/// ```
/// use std::sync::Arc;
/// use aspen_core::{Key, KeyValueStore, MemoryStore, Value, WriteCommand};
/// use aspen_txn::{CrossShardStore, Database, TransactionError};
///
/// # tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
/// let shards = (0..4).map(|_| Arc::new(MemoryStore::new())).collect();
/// let store = Arc::new(CrossShardStore::new(shards)?);
/// let (from, to) = (Key::try_from("savings")?, Key::try_from("purse")?);
/// store.set(from.clone(), Value::try_from("ten")?).await?;
///
/// let database = Database::new(store.clone());
/// database
///     .run(async |tx| {
///         let value = tx.get(&from).await?.unwrap_or_default();
///         tx.delete(from.clone())?;
///         tx.set(to.clone(), value)?;
///         Ok::<_, TransactionError>(())
///     })
///     .await?;
/// assert_eq!(store.get(from).await?, None);
/// assert!(store.get(to).await?.is_some());
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// # })?;
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
pub struct CrossShardStore<S: ?Sized> {
    routed: ShardedStore<LockWaitingStore<S>>,
    resolver: Resolver<S>,
    coordinator: Coordinator<S>,
    lease_shards: Arc<LeaseShards>,
}

impl<S: ?Sized> Clone for CrossShardStore<S> {
    fn clone(&self) -> Self {
        Self {
            routed: self.routed.clone(),
            resolver: self.resolver.clone(),
            coordinator: self.coordinator.clone(),
            lease_shards: self.lease_shards.clone(),
        }
    }
}

impl<S: ?Sized> std::fmt::Debug for CrossShardStore<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CrossShardStore").field("routed", &self.routed).finish_non_exhaustive()
    }
}

impl<S: Participant + ?Sized + 'static> CrossShardStore<S> {
    /// Creates a store with the default options from one participant per shard, in shard order.
    ///
    /// # Errors
    /// Fails if `shards` is empty or has more than [`aspen_sharding::SHARD_COUNT_MAX`] entries.
    pub fn new(shards: Vec<Arc<S>>) -> Result<Self, InvalidShardCount> {
        Ok(Self::over(&ShardedStore::new(shards)?))
    }

    /// Creates a store with the default options that uses the same shards as `sharded`.
    pub fn over(sharded: &ShardedStore<S>) -> Self {
        let stores = sharded.router().count().shards();
        let stores = stores.filter_map(|shard| sharded.shard(shard).cloned());
        let resolver = Resolver::new(stores.collect());
        let coordinator = Coordinator::new(resolver.clone());
        Self::assembled(sharded, resolver, coordinator)
    }

    /// Returns a handle to the same store with different options.
    ///
    /// # Errors
    /// Fails if an option is out of range. The error names the option.
    pub fn with_options(&self, options: CommitOptions) -> Result<Self, InvalidRequest> {
        options.validate()?;
        let sharded = self.routed.map(|_, store| store.store().clone());
        Ok(Self::assembled(&sharded, self.resolver.clone(), self.coordinator.with(options)))
    }

    fn assembled(
        sharded: &ShardedStore<S>,
        resolver: Resolver<S>,
        coordinator: Coordinator<S>,
    ) -> Self {
        let options = coordinator.options();
        let routed = sharded.map(|shard, store| {
            let (store, resolver, options) = (store.clone(), resolver.clone(), options.clone());
            Arc::new(LockWaitingStore::new(shard, store, resolver, options))
        });
        Self { routed, resolver, coordinator, lease_shards: Arc::default() }
    }

    /// Returns the router that maps keys to shards.
    pub fn router(&self) -> Router {
        self.routed.router()
    }

    /// Resolves transactions that hold locks or records in a shard and whose coordinators appear to
    /// have failed, before a client is blocked by them. Returns the number resolved.
    ///
    /// Pass only locks that have been held for longer than [`LockHeld::lock_ms`], because undecided
    /// transactions are aborted. Transactions that cannot be resolved are left for the next call.
    pub async fn resolve(&self, shard: ShardId, held: Vec<LockHeld>) -> usize {
        self.resolver.resolve_all(shard, held).await
    }

    /// Waits until acknowledged cross-shard transactions have been applied in all their shards, and
    /// their records are removed. A process that exits earlier loses nothing, but leaves keys
    /// locked for a few seconds.
    pub async fn finish_commits(&self) {
        self.coordinator.finisher.flush().await;
    }

    /// Whether there is only one shard.
    fn is_one_shard(&self) -> bool {
        self.resolver.shards().len() == 1
    }
}

#[async_trait]
impl<S: Participant + ?Sized + 'static> KeyValueStore for CrossShardStore<S> {
    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        self.read_one_state(request).await
    }

    async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        self.scan_one_state(request).await
    }

    async fn scan_first(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        self.short_scan(request).await
    }

    async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError> {
        let transaction = command.into_transaction()?;
        match self.router().shards_for_transaction(&transaction).len() {
            0 | 1 if leases_of(&transaction).next().is_none() => {
                self.routed.write(WriteCommand::Transaction(transaction)).await
            }
            0 | 1 => {
                let shard = self.router().shards_for_transaction(&transaction).sole();
                let attached = attached(shard.map(|shard| (shard, &transaction)));
                let write = || self.routed.write(WriteCommand::Transaction(transaction.clone()));
                self.with_leases(attached, write).await
            }
            _ => self.write_across(transaction).await,
        }
    }

    fn sole_shard(&self, range: &KeyRange) -> Option<ShardId> {
        self.routed.sole_shard(range)
    }

    fn cluster_time_ms(&self) -> u64 {
        self.resolver.cluster_time_ms()
    }

    fn turns(&self, shard: ShardId) -> Option<&dyn Turns> {
        self.resolver.shard(shard).ok()?.turns(shard)
    }

    fn shards(&self) -> Option<&dyn Shards> {
        match self.is_one_shard() {
            true => None,
            false => Some(self),
        }
    }
}
