//! The finish of transactions whose outcome is decided, in the background.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::{Participant, ShardId, TransactionId, WriteError, runtime};
use aspen_sharding::SHARDS_ASKED_MAX;
use futures_util::future::join_all;
use futures_util::stream::{Stream, StreamExt};
use tokio::sync::Semaphore;

use super::end_lists::EndLists;
use super::resolver::Resolver;

/// How many transactions are finished in the background at a time. Beyond that, each caller waits
/// until its own is finished.
const BACKGROUND_MAX: usize = 256;

/// How long a simulation holds up a finish.
const LATE_FINISH: Duration = Duration::from_millis(60);

/// Finishes transactions, in the background unless there are too many.
pub(super) struct Finisher<S: ?Sized> {
    resolver: Resolver<S>,
    lists: EndLists<S>,
    permits: Arc<Semaphore>,
}

impl<S: ?Sized> Clone for Finisher<S> {
    fn clone(&self) -> Self {
        let (resolver, lists) = (self.resolver.clone(), self.lists.clone());
        Self { resolver, lists, permits: self.permits.clone() }
    }
}

impl<S: Participant + ?Sized + 'static> Finisher<S> {
    pub(super) fn new(resolver: Resolver<S>) -> Self {
        let lists = EndLists::new(resolver.clone());
        Self { resolver, lists, permits: Arc::new(Semaphore::new(background_max())) }
    }

    /// Finishes a committed transaction at its participants. Where that fails, whoever meets its
    /// locks resolves it.
    pub(super) async fn commit(
        &self,
        id: TransactionId,
        deciding_shard: ShardId,
        participants: Vec<ShardId>,
    ) {
        let lists = self.lists.clone();
        self.run(async move {
            if runtime::buggify("finish-late") {
                runtime::sleep(LATE_FINISH).await;
            }
            let finishes = participants.iter().map(|shard| lists.finish(*shard, id));
            let finished: Result<(), _> = join_all(finishes).await.into_iter().collect();
            match finished {
                Ok(()) => lists.forget(deciding_shard, id).await,
                Err(_) => report(id, finished),
            }
        })
        .await;
    }

    /// Releases the locks of an aborted transaction. The stream yields each shard once it is known
    /// that it may have prepared the transaction.
    pub(super) async fn abort(
        &self,
        id: TransactionId,
        shards: impl Stream<Item = ShardId> + Send + 'static,
    ) {
        let resolver = self.resolver.clone();
        let released = shards.for_each_concurrent(SHARDS_ASKED_MAX, move |shard| {
            let resolver = resolver.clone();
            async move { report(id, resolver.finish(shard, id, false).await) }
        });
        self.run(released).await;
    }

    /// Waits until nothing runs in the background, and has all records forgotten.
    pub(super) async fn flush(&self) {
        let _ = self.permits.acquire_many(background_max() as u32).await;
        self.lists.flush().await;
    }

    async fn run(&self, work: impl Future<Output = ()> + Send + 'static) {
        match self.permits.clone().try_acquire_owned() {
            Ok(permit) => {
                let _running = runtime::spawn(async move {
                    work.await;
                    drop(permit);
                });
            }
            Err(_) => work.await,
        }
    }
}

fn background_max() -> usize {
    runtime::limit("BACKGROUND_MAX", BACKGROUND_MAX, 1)
}

fn report(id: TransactionId, result: Result<(), WriteError>) {
    if let Err(error) = result {
        tracing::debug!(%id, %error, "a transaction is left for others to finish");
    }
}
