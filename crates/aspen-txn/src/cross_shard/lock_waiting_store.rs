//! A shard's store whose requests wait for transaction locks instead of being refused.

use std::sync::Arc;

use aspen_core::{
    InvalidRequest, KeyRange, KeyValueStore, LeaseId, LeaseRevocation, LeaseStatus, Participant,
    Pins, ReadError, ReadReply, ReadRequest, ScanPage, ScanRequest, ShardId, TransactionOutcome,
    WriteCommand, WriteError,
};
use async_trait::async_trait;

use super::CommitOptions;
use super::lock_wait::{LockWait, lock_of};
use super::resolver::Resolver;

/// A shard's store that waits for locks, and resolves those whose coordinators are gone.
pub(super) struct LockWaitingStore<S: ?Sized> {
    shard: ShardId,
    store: Arc<S>,
    resolver: Resolver<S>,
    options: CommitOptions,
}

impl<S: ?Sized> LockWaitingStore<S> {
    pub(super) fn new(
        shard: ShardId,
        store: Arc<S>,
        resolver: Resolver<S>,
        options: CommitOptions,
    ) -> Self {
        Self { shard, store, resolver, options }
    }

    /// The shard's store itself.
    pub(super) fn store(&self) -> &Arc<S> {
        &self.store
    }
}

impl<S: Participant + ?Sized> LockWaitingStore<S> {
    async fn retry_while_locked<T, F>(&self, mut read: impl FnMut() -> F) -> Result<T, ReadError>
    where
        F: Future<Output = Result<T, ReadError>>,
    {
        let mut lock_wait = None;
        loop {
            let held = match read().await {
                Err(ReadError::LockHeld(held)) => held,
                answer => return answer,
            };
            let lock_wait = lock_wait.get_or_insert_with(|| LockWait::new(&self.options));
            if !lock_wait.wait(&self.resolver, self.shard, &held).await {
                return Err(held.into());
            }
        }
    }

    async fn repeat_while_locked<T, F>(&self, mut write: impl FnMut() -> F) -> Result<T, WriteError>
    where
        F: Future<Output = Result<T, WriteError>>,
    {
        let mut lock_wait = None;
        loop {
            let error = match write().await {
                Err(error) => error,
                done => return done,
            };
            let Some(held) = lock_of(&error) else { return Err(error) };
            let lock_wait = lock_wait.get_or_insert_with(|| LockWait::new(&self.options));
            if !lock_wait.wait(&self.resolver, self.shard, held).await {
                return Err(error);
            }
        }
    }

    /// The shard's leases.
    pub(super) fn pins(&self) -> Result<&dyn Pins, InvalidRequest> {
        let missing = || InvalidRequest::new("the shards of this store do not support leases");
        self.store.pins().ok_or_else(missing)
    }

    /// Ends a lease of the shard. Its keys may be locked.
    pub(super) async fn revoke(&self, lease: LeaseId) -> Result<LeaseRevocation, WriteError> {
        let pins = self.pins()?;
        self.repeat_while_locked(|| pins.revoke(lease)).await
    }

    /// The status of a lease in the shard. Its keys include those of every acknowledged write.
    pub(super) async fn time_to_live(
        &self,
        lease: LeaseId,
        with_keys: bool,
    ) -> Result<Option<LeaseStatus>, ReadError> {
        let pins = self.pins()?;
        self.retry_while_locked(|| pins.time_to_live(lease, with_keys)).await
    }
}

#[async_trait]
impl<S: Participant + ?Sized> KeyValueStore for LockWaitingStore<S> {
    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        self.retry_while_locked(|| self.store.read(request.clone())).await
    }

    async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        self.retry_while_locked(|| self.store.scan(request.clone())).await
    }

    async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError> {
        self.repeat_while_locked(|| self.store.write(command.clone())).await
    }

    fn sole_shard(&self, range: &KeyRange) -> Option<ShardId> {
        self.store.sole_shard(range)
    }
}
