//! A queue of the records of finished transactions that are to be forgotten.
//!
//! The records block nobody, so they can wait. Those that are sent together cost their shard one
//! log entry; forgetting each separately took a quarter of all entries of writes to two shards.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::{CommitStep, Participant, ShardId, TransactionId, WriteError, runtime};
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::RwLock;

use super::resolver::Resolver;

/// How long a record waits for others of its shard. A longer delay puts more of them into one log
/// entry; with a shorter one a shard keeps fewer records. It is below the default of
/// [`super::CommitOptions::lock_ms`], after which the shard's leader resolves the transaction.
const BATCH_DELAY: Duration = Duration::from_secs(1);

/// How many records wait at most: the one that fills the queue sends them all. It is less than the
/// number of records that a shard keeps.
const QUEUED_MAX: usize = 1_000;

const _: () = assert!(QUEUED_MAX < aspen_core::COMMIT_RECORDS_MAX);

/// Records that are to be forgotten, with their deciding shards.
pub(super) struct ForgetQueue<S: ?Sized> {
    resolver: Resolver<S>,
    queue: Arc<Mutex<Vec<(ShardId, TransactionId)>>>,
    /// Shared by the batches that are being sent.
    sending: Arc<RwLock<()>>,
}

impl<S: ?Sized> Clone for ForgetQueue<S> {
    fn clone(&self) -> Self {
        let (queue, sending) = (self.queue.clone(), self.sending.clone());
        Self { resolver: self.resolver.clone(), queue, sending }
    }
}

impl<S: Participant + ?Sized + 'static> ForgetQueue<S> {
    pub(super) fn new(resolver: Resolver<S>) -> Self {
        Self { resolver, queue: Arc::default(), sending: Arc::default() }
    }

    /// Queues the record of a transaction that every participant has finished and whose coordinator
    /// knows the outcome.
    pub(super) async fn forget(&self, deciding_shard: ShardId, id: TransactionId) {
        let count = {
            let mut queue = self.queue.lock();
            queue.push((deciding_shard, id));
            queue.len()
        };
        if count == 1 {
            let this = self.clone();
            let _sending = runtime::spawn(async move {
                runtime::sleep(BATCH_DELAY).await;
                this.send().await;
            });
        } else if count >= QUEUED_MAX {
            self.send().await;
        }
    }

    /// Sends the queued records at once, and waits for those that are already being sent.
    pub(super) async fn flush(&self) {
        self.send().await;
        drop(self.sending.write().await);
    }

    async fn send(&self) {
        let _sending = self.sending.read().await;
        let queue = std::mem::take(&mut *self.queue.lock());
        join_all(queue.into_iter().map(|(deciding_shard, id)| async move {
            if let Err(error) = self.send_one(deciding_shard, id).await {
                tracing::debug!(%id, %error, "a record is left for others to forget");
            }
        }))
        .await;
    }

    async fn send_one(&self, deciding_shard: ShardId, id: TransactionId) -> Result<(), WriteError> {
        let step = CommitStep::Forget { id, told: true };
        self.resolver.shard(deciding_shard)?.commit_step(step).await.map(drop)
    }
}
