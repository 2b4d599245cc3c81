//! A store that runs hooks of a test before its writes.

use std::sync::Arc;

use aspen_core::{
    KeyValueStore, MemoryStore, ReadError, ReadReply, ReadRequest, ScanPage, ScanRequest,
    TransactionOutcome, WriteCommand, WriteError,
};
use async_trait::async_trait;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;

type Hook = BoxFuture<'static, Result<(), WriteError>>;

/// A store whose next writes first run a hook, and fail if it does.
#[derive(Default)]
pub(crate) struct HookedStore {
    pub(crate) store: Arc<MemoryStore>,
    /// The hooks of the next writes, in reverse order.
    hooks: Mutex<Vec<Hook>>,
}

impl HookedStore {
    /// Runs a hook before a write, after a number of other writes.
    pub(crate) fn before_write(
        &self,
        others: usize,
        hook: impl Future<Output = Result<(), WriteError>> + Send + 'static,
    ) {
        let mut hooks: Vec<Hook> = vec![Box::pin(hook)];
        hooks.extend((0..others).map(|_| Box::pin(async { Ok(()) }) as Hook));
        *self.hooks.lock() = hooks;
    }
}

#[async_trait]
impl KeyValueStore for HookedStore {
    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        self.store.read(request).await
    }

    async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        self.store.scan(request).await
    }

    async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError> {
        let hook = self.hooks.lock().pop();
        if let Some(hook) = hook {
            hook.await?;
        }
        self.store.write(command).await
    }

    fn sole_shard(&self, range: &aspen_core::KeyRange) -> Option<aspen_core::ShardId> {
        self.store.sole_shard(range)
    }
}
