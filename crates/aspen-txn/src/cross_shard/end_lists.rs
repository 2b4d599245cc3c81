//! The finishes and forgets of committed transactions, which go to each shard in lists.
//!
//! A request costs more than the step that it carries. A finish releases locks, so it waits only
//! briefly for the list in flight. A record blocks nobody, so its forget waits for the next list.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::request::commit::{TRANSACTION_ENDS_MAX, TransactionEnd};
use aspen_core::{Participant, ShardId, TransactionId, WriteError, runtime};
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::{RwLock, oneshot};

use super::resolver::Resolver;

/// How long a finish waits for the list in flight, as on a slow link.
const FINISH_WAIT: Duration = Duration::from_millis(5);

/// How long a forget waits for a finish. It is below the default of
/// [`super::CommitOptions::lock_ms`], after which the shard's leader resolves the transaction.
const FORGET_WAIT: Duration = Duration::from_secs(1);

const _: () = assert!(TRANSACTION_ENDS_MAX < aspen_core::COMMIT_RECORDS_MAX);

/// The steps that wait for one shard.
#[derive(Default)]
struct EndList {
    ends: Vec<TransactionEnd>,
    /// For each finish: whether the list was applied.
    answers: Vec<oneshot::Sender<bool>>,
}

#[derive(Default)]
struct ShardLists {
    next: Mutex<EndList>,
    /// Shared by the lists in flight.
    sending: RwLock<()>,
    /// Held by a list in flight that had no other before it.
    turn: tokio::sync::Mutex<()>,
    /// Held by the task that sends forgets after [`FORGET_WAIT`].
    forget_timer: Arc<tokio::sync::Mutex<()>>,
}

pub(super) struct EndLists<S: ?Sized> {
    resolver: Resolver<S>,
    shards: Arc<[ShardLists]>,
}

impl<S: ?Sized> Clone for EndLists<S> {
    fn clone(&self) -> Self {
        Self { resolver: self.resolver.clone(), shards: self.shards.clone() }
    }
}

impl<S: Participant + ?Sized + 'static> EndLists<S> {
    pub(super) fn new(resolver: Resolver<S>) -> Self {
        let shards = resolver.shards().iter().map(|_| ShardLists::default()).collect();
        Self { resolver, shards }
    }

    /// Finishes a committed transaction at one participant.
    pub(super) async fn finish(&self, shard: ShardId, id: TransactionId) -> Result<(), WriteError> {
        let Some(lists) = self.of(shard) else { return self.resolver.shard(shard).map(drop) };
        let (answer, answered) = oneshot::channel();
        let is_first = {
            let mut next = lists.next.lock();
            next.ends.push(TransactionEnd::Finish(id));
            next.answers.push(answer);
            next.answers.len() == 1
        };
        if is_first {
            // On a task of its own, because later finishes depend on it.
            let this = self.clone();
            let _sending = runtime::spawn(async move {
                let Some(lists) = this.of(shard) else { return };
                let _turn = runtime::timeout(FINISH_WAIT, lists.turn.lock()).await;
                this.send(shard).await;
            });
        }
        match answered.await {
            Ok(true) => Ok(()),
            _ => self.resolver.finish(shard, id, true).await,
        }
    }

    /// Queues the record of a transaction that every participant has finished and whose coordinator
    /// knows the outcome.
    pub(super) async fn forget(&self, deciding_shard: ShardId, id: TransactionId) {
        let Some(lists) = self.of(deciding_shard) else { return };
        let is_full = {
            let mut next = lists.next.lock();
            next.ends.push(TransactionEnd::Forget(id));
            next.ends.len() >= TRANSACTION_ENDS_MAX
        };
        if is_full {
            self.send(deciding_shard).await;
        } else if let Ok(timer) = lists.forget_timer.clone().try_lock_owned() {
            let this = self.clone();
            let _sending = runtime::spawn(async move {
                runtime::sleep(FORGET_WAIT).await;
                drop(timer);
                this.send(deciding_shard).await;
            });
        }
    }

    /// Sends the queued steps at once, and waits for those that are already being sent.
    pub(super) async fn flush(&self) {
        let flushes = (0..).zip(self.shards.iter()).map(|(shard, lists)| async move {
            self.send(ShardId::new(shard)).await;
            drop(lists.sending.write().await);
        });
        join_all(flushes).await;
    }

    fn of(&self, shard: ShardId) -> Option<&ShardLists> {
        self.shards.get(usize::from(shard.get()))
    }

    async fn send(&self, shard: ShardId) {
        let Some((lists, store)) = self.of(shard).zip(self.resolver.shard(shard).ok()) else {
            return;
        };
        let _sending = lists.sending.read().await;
        let EndList { ends, answers } = std::mem::take(&mut *lists.next.lock());
        let parts = ends.chunks(TRANSACTION_ENDS_MAX).map(|it| store.end_transactions(it.to_vec()));
        let is_applied = join_all(parts).await.into_iter().all(|is_applied| is_applied);
        // A caller may have gone.
        answers.into_iter().for_each(|answer| _ = answer.send(is_applied));
        let forgets = ends.into_iter().filter(|end| matches!(end, TransactionEnd::Forget(_)));
        join_all(forgets.filter(|_| !is_applied).map(|end| async move {
            if let Err(error) = store.commit_step(end.into()).await {
                tracing::debug!(?end, %error, "a record is left for others to forget");
            }
        }))
        .await;
    }
}
