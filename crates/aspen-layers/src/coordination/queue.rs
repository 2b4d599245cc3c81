//! Message queues with at-least-once delivery.

mod claim;
mod head;
mod idle;
mod inspect;
pub(super) mod keys;
mod local;
mod message;
mod options;
mod receipt;
mod reference;
mod removal;
mod schedule;
mod search;
mod send;
mod stored;

use std::sync::Arc;
use std::time::Duration;

use aspen_core::{InvalidRequest, Key, Revision, Value, runtime};
use aspen_txn::{RangeQuery, Transaction};

use self::claim::ClaimOutcome;
use self::local::LocalQueue;
use self::options::RetryDelays;
use super::CoordinationError;
use super::keyspace::Keyspace;
use super::waiting::with_timeout;

pub use inspect::{QueueCounts, QueueStatus, ReadyMessage, WaitingMessage};
pub(super) use local::LocalQueues;
pub use message::{DeadLetter, Message, MessageId};
pub use options::{QUEUE_IN_FLIGHT_MAX, QueueOptions};
pub use reference::MessageRef;

/// The reasons that one request reads.
const REASONS_READ_MAX: usize = 500;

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
///   message is delayed or redelivered.
///
/// A consumer may be paused beyond the timeout of its message, so its work should be idempotent,
/// or be done in the transaction that acknowledges the message ([`Message::ack_in`]).
#[derive(Clone, Debug)]
pub struct Queue {
    keyspace: Keyspace,
    options: QueueOptions,
    backoff: RetryDelays,
}

impl Queue {
    pub(super) fn new(keyspace: Keyspace, options: QueueOptions) -> Self {
        Self { keyspace, options, backoff: RetryDelays::default() }
    }

    /// Delays messages that are dequeued through this handle and given back: by `first` after their
    /// first attempt, and twice as long after each further one, but never by more than `longest`.
    /// A message that times out has already waited, and is not delayed.
    ///
    /// # Errors
    /// If `first` exceeds `longest`, or that exceeds ten years.
    pub fn with_backoff(self, first: Duration, longest: Duration) -> Result<Self, InvalidRequest> {
        if first > longest {
            let detail = format!("the backoff of {first:?} exceeds its maximum of {longest:?}");
            return Err(InvalidRequest::new(detail));
        }
        let (first_ms, longest_ms) = (schedule::delay_ms(first)?, schedule::delay_ms(longest)?);
        Ok(Self { backoff: RetryDelays { first_ms, longest_ms }, ..self })
    }

    fn local(&self) -> Arc<LocalQueue> {
        self.keyspace.coordinator.local_queues.get(self.keyspace.key(&[]))
    }

    /// Returns the partition of the queue's keys, which determines its shard.
    pub fn partition(&self) -> aspen_core::Key {
        self.keyspace.partition()
    }

    /// Takes a message if there is one.
    ///
    /// # Errors
    /// See [`CoordinationError`]. If `may_have_applied` is true, a message may stay invisible until
    /// its timeout.
    pub async fn try_dequeue(&self) -> Result<Option<Message>, CoordinationError> {
        match self.claim().await? {
            ClaimOutcome::Message(message) => Ok(Some(*message)),
            ClaimOutcome::Empty(_) => Ok(None),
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

    /// [`Queue::dequeue`] with a timeout.
    ///
    /// # Errors
    /// As [`Queue::dequeue`]; [`CoordinationError::DeadlinePassed`], in which case a message may
    /// have been dequeued without reaching any consumer. It is redelivered after its timeout.
    pub async fn dequeue_within(&self, timeout: Duration) -> Result<Message, CoordinationError> {
        with_timeout(timeout, self.dequeue()).await
    }

    /// Returns up to `limit` dead letters, oldest first.
    ///
    /// # Errors
    /// If the read fails.
    pub async fn dead_letters(&self, limit: u32) -> Result<Vec<DeadLetter>, CoordinationError> {
        self.dead_letters_from(MessageId::new(Revision::ZERO), limit).await
    }

    /// Like [`Self::dead_letters`], from an id on.
    ///
    /// # Errors
    /// If the read fails.
    pub async fn dead_letters_from(
        &self,
        first: MessageId,
        limit: u32,
    ) -> Result<Vec<DeadLetter>, CoordinationError> {
        let mut range = self.keyspace.range(&[keys::DEAD]);
        range.start = self.keyspace.message_key(keys::DEAD, first).into_bytes();
        let all = RangeQuery::new(range).limit(u64::from(limit));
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

    /// Returns the reason that the last attempt of each dead letter was given back with; see
    /// [`Message::with_reason`]. There is none if that attempt timed out.
    ///
    /// # Errors
    /// If the read fails.
    pub async fn failure_reasons(
        &self,
        letters: &[DeadLetter],
    ) -> Result<Vec<Option<String>>, CoordinationError> {
        let mut reasons = Vec::with_capacity(letters.len());
        for letters in letters.chunks(REASONS_READ_MAX) {
            let key = |letter: &DeadLetter| self.keyspace.message_key(keys::REASON, letter.id);
            let keys: Vec<_> = letters.iter().map(key).collect();
            let read = self.keyspace.coordinator.database.run(async |tx| tx.get_many(&keys).await);
            let stored = letters.iter().zip(read.await?);
            reasons.extend(stored.map(|(dead, stored)| keys::reason_of(&stored?, dead.attempts)));
        }
        Ok(reasons)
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
        tx.delete(self.keyspace.message_key(keys::REASON, id))?;
        tx.set(
            self.keyspace.message_key(keys::READY, id),
            keys::ready_since(self.keyspace.now_ms())?,
        )?;
        Ok(tx.set_with_ttl(
            self.keyspace.revival_mark(),
            Value::default(),
            head::REVIVAL_MARK_TTL_MS,
        )?)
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
                self.delete_contents(&tx, id)?;
            }
            Ok::<_, CoordinationError>(true)
        });
        run.await
    }
}
