//! Message queues with at-least-once delivery.

mod claim;
mod head;
mod inspect;
mod keys;
mod message;
mod options;

use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_core::{Consistency, Key, Projection, ReadError, ScanRequest, Value, WatchFilter};
use aspen_txn::{RangeQuery, Transaction, TransactionError};

use self::claim::{ClaimOutcome, MessageClaims};
use super::CoordinationError;
use super::coordinator::milliseconds;
use super::keyspace::Keyspace;
use super::waiting::with_timeout;

pub(super) use head::QueueHeads;
pub use inspect::ReadyMessage;
pub use message::{DeadLetter, Message, MessageId};
pub use options::{QUEUE_IN_FLIGHT_MAX, QueueOptions};

/// A queue of messages, each delivered at least once.
///
/// * A dequeued message is invisible to other consumers for its *visibility timeout*. Within that
///   time the consumer must acknowledge it, extend the timeout or give it back; otherwise it is
///   redelivered.
/// * The timeout is the TTL of a lease, measured by the cluster's leader and not by a client's
///   clock. It never ends early, and a change of leader may prolong it.
/// * A message that was delivered `attempts_max` times becomes a *dead letter* instead of being
///   delivered once more.
/// * Messages are delivered in commit order, except after conflicts between consumers and when a
///   message is redelivered.
///
/// A consumer may be paused beyond the timeout of its message, so its work should be idempotent.
#[derive(Clone, Debug)]
pub struct Queue {
    keyspace: Keyspace,
    options: QueueOptions,
}

/// The number of messages in a queue, by state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueStatus {
    /// Not delivered yet.
    pub ready: u64,
    /// Delivered but not acknowledged, including messages that timed out or were given back.
    pub in_flight: u64,
    /// Dead letters.
    pub dead: u64,
}

impl Queue {
    pub(super) fn new(keyspace: Keyspace, options: QueueOptions) -> Self {
        Self { keyspace, options }
    }

    /// Adds a message. Concurrent calls do not conflict.
    ///
    /// # Errors
    /// See [`CoordinationError`]. If `may_have_applied` is true, the message may be in the queue.
    pub async fn enqueue(&self, body: Value) -> Result<MessageId, CoordinationError> {
        let ready = keys::ready_now()?;
        let committed = self
            .keyspace
            .coordinator
            .database
            .run_committed(async |tx| {
                let (key, position) = self.keyspace.unstamped_key(keys::BODY);
                tx.set_versionstamped(key, body.clone(), position)?;
                let (key, position) = self.keyspace.unstamped_key(keys::READY);
                tx.set_versionstamped(key, ready.clone(), position)?;
                Ok::<_, TransactionError>(())
            })
            .await?;
        Ok(MessageId::new(committed.revision.unwrap_or_default()))
    }

    /// Takes a message if there is one.
    ///
    /// # Errors
    /// See [`CoordinationError`]. If `may_have_applied` is true, a message may stay invisible until
    /// its timeout.
    pub async fn try_dequeue(&self) -> Result<Option<Message>, CoordinationError> {
        let claims = MessageClaims { keyspace: &self.keyspace, options: &self.options };
        loop {
            match claims.claim().await? {
                ClaimOutcome::Message(message) => return Ok(Some(*message)),
                ClaimOutcome::DeadLetter => {}
                ClaimOutcome::Empty(_) => return Ok(None),
            }
        }
    }

    /// Waits for a message and takes it.
    ///
    /// # Errors
    /// As [`Queue::try_dequeue`].
    pub async fn dequeue(&self) -> Result<Message, CoordinationError> {
        self.dequeue_until(None).await
    }

    /// Like [`Queue::dequeue_within`], but the timeout limits only the wait for a message. An
    /// attempt to take one always completes, so none is taken and then dropped.
    ///
    /// # Errors
    /// As [`Queue::dequeue`]; [`CoordinationError::DeadlinePassed`] if no message arrived.
    pub async fn dequeue_waiting(&self, timeout: Duration) -> Result<Message, CoordinationError> {
        self.dequeue_until(runtime::now().checked_add(timeout)).await
    }

    async fn dequeue_until(&self, deadline: Option<Instant>) -> Result<Message, CoordinationError> {
        let claims = MessageClaims { keyspace: &self.keyspace, options: &self.options };
        loop {
            match claims.claim().await? {
                ClaimOutcome::Message(message) => return Ok(*message),
                ClaimOutcome::DeadLetter => {}
                ClaimOutcome::Empty(scan) => {
                    let available = self.keyspace.availability();
                    let changed =
                        self.keyspace.wait_for_change(available, WatchFilter::All, scan.revision);
                    let Some(until) = deadline.into_iter().chain(scan.rescan_at).min() else {
                        changed.await?;
                        continue;
                    };
                    let waited = match until.saturating_duration_since(runtime::now()) {
                        Duration::ZERO => Err(CoordinationError::DeadlinePassed),
                        left => with_timeout(left, changed).await,
                    };
                    match waited {
                        Err(CoordinationError::DeadlinePassed) if deadline != Some(until) => {}
                        waited => waited?,
                    }
                }
            }
        }
    }

    /// [`Queue::dequeue`] with a timeout.
    ///
    /// # Errors
    /// As [`Queue::dequeue`]; [`CoordinationError::DeadlinePassed`], in which case a message may
    /// have been dequeued without reaching any consumer. It is redelivered after its timeout.
    pub async fn dequeue_within(&self, timeout: Duration) -> Result<Message, CoordinationError> {
        with_timeout(timeout, self.dequeue()).await
    }

    /// Returns the number of messages in each state, all at one revision.
    ///
    /// # Errors
    /// If the read fails.
    pub async fn status(&self) -> Result<QueueStatus, CoordinationError> {
        let attempt = || async {
            self.count_messages().await.map_err(|error| match error {
                // After a resize or on a lagging replica, start again at a new revision.
                ReadError::Compacted { .. } | ReadError::FutureRevision { .. } => {
                    ReadError::Unavailable(error.to_string())
                }
                error => error,
            })
        };
        self.keyspace.retry(attempt).await
    }

    async fn count_messages(&self) -> Result<QueueStatus, ReadError> {
        let count = |kind, consistency| {
            let all = ScanRequest::new(self.keyspace.range(&[kind]));
            let request = ScanRequest { projection: Projection::CountOnly, consistency, ..all };
            self.keyspace.store().scan(request)
        };
        let ready = count(keys::READY, Consistency::Linearizable).await?;
        let same_revision = Consistency::AtRevision(ready.revision);
        Ok(QueueStatus {
            ready: ready.count,
            in_flight: count(keys::IN_FLIGHT, same_revision).await?.count,
            dead: count(keys::DEAD, same_revision).await?.count,
        })
    }

    /// Returns up to `limit` dead letters, oldest first.
    ///
    /// # Errors
    /// If the read fails.
    pub async fn dead_letters(&self, limit: u32) -> Result<Vec<DeadLetter>, CoordinationError> {
        let all = RangeQuery::new(self.keyspace.range(&[keys::DEAD])).limit(u64::from(limit));
        let (mut letters, mut left) = (Vec::new(), Some(all));
        while let Some(query) = left {
            // Each page in a transaction of its own: all of them may take longer than one may last.
            let run = self.keyspace.coordinator.database.run(async |tx| {
                let page = tx.get_range(query.clone()).await?;
                Ok::<_, CoordinationError>((self.with_bodies(&tx, page.entries).await?, page.next))
            });
            let (page, next) = run.await?;
            letters.extend(page);
            left = next;
        }
        Ok(letters)
    }

    /// The dead letters that keys and values stand for.
    async fn with_bodies(
        &self,
        tx: &Transaction,
        dead: Vec<(Key, Value)>,
    ) -> Result<Vec<DeadLetter>, CoordinationError> {
        let mut letters = Vec::with_capacity(dead.len());
        for (key, attempts) in dead {
            let Some(id) = self.keyspace.message_of(&key) else { continue };
            let body = tx.get(&self.keyspace.message_key(keys::BODY, id)).await?;
            let (body, attempts) = (body.unwrap_or_default(), keys::number_of(&attempts));
            letters.push(DeadLetter { id, body, attempts });
        }
        Ok(letters)
    }

    /// Puts a dead letter back into the queue, as if it had never been delivered. Returns false if
    /// no dead letter has this id.
    ///
    /// # Errors
    /// See [`CoordinationError`].
    pub async fn revive(&self, id: MessageId) -> Result<bool, CoordinationError> {
        self.remove_dead_letter(id, true).await
    }

    /// Puts all dead letters back into the queue, in batches. Returns their number.
    ///
    /// # Errors
    /// See [`CoordinationError`]. Earlier batches stay in the queue.
    pub async fn revive_all(&self) -> Result<u64, CoordinationError> {
        let (mut revived, mut left) =
            (0, Some(RangeQuery::new(self.keyspace.range(&[keys::DEAD]))));
        while let Some(query) = left {
            let run = self.keyspace.coordinator.database.run(async |tx| {
                let page = tx.get_range(query.clone()).await?;
                for (key, _) in &page.entries {
                    let Some(id) = self.keyspace.message_of(key) else { continue };
                    tx.delete(key.clone())?;
                    self.make_ready(&tx, id)?;
                }
                Ok::<_, CoordinationError>(page)
            });
            let page = run.await?;
            revived += page.entries.len() as u64;
            left = page.next;
        }
        Ok(revived)
    }

    fn make_ready(&self, tx: &Transaction, id: MessageId) -> Result<(), CoordinationError> {
        tx.set(self.keyspace.message_key(keys::READY, id), keys::ready_now()?)?;
        // The mark must outlive every head that was remembered before it.
        let ttl_ms = milliseconds(2 * head::RESCAN_INTERVAL);
        Ok(tx.set_with_ttl(self.keyspace.revival_mark(), Value::default(), ttl_ms)?)
    }

    /// Removes a dead letter. Returns false if no dead letter has this id.
    ///
    /// # Errors
    /// See [`CoordinationError`].
    pub async fn discard(&self, id: MessageId) -> Result<bool, CoordinationError> {
        self.remove_dead_letter(id, false).await
    }

    async fn remove_dead_letter(
        &self,
        id: MessageId,
        revive: bool,
    ) -> Result<bool, CoordinationError> {
        let dead = self.keyspace.message_key(keys::DEAD, id);
        let run = self.keyspace.coordinator.database.run(async |tx| {
            if tx.get(&dead).await?.is_none() {
                return Ok(false);
            }
            tx.delete(dead.clone())?;
            if revive {
                self.make_ready(&tx, id)?;
            } else {
                tx.delete(self.keyspace.message_key(keys::BODY, id))?;
            }
            Ok::<_, CoordinationError>(true)
        });
        run.await
    }
}
