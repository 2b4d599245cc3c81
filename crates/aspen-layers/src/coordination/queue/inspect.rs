//! Counts and reads the messages of a queue without delivering them.

use std::time::Duration;

use aspen_core::runtime::boxed;
use aspen_core::{Consistency, KeyRange, Projection, ReadError, Revision, ScanRequest, Value};
use aspen_txn::RangeQuery;

use super::stored::{StoredMessage, in_delivery_order};
use super::{MessageId, MessageRef, Queue, keys};
use crate::coordination::CoordinationError;

/// The number of messages in a queue, by state. [`QueueCounts`] also has the delayed ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueStatus {
    /// Waiting for a consumer.
    pub ready: u64,
    /// Delivered but not acknowledged.
    pub in_flight: u64,
    /// Dead letters.
    pub dead: u64,
}

/// The number of messages in a queue, by state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueCounts {
    /// Waiting for a consumer, including messages that timed out or were given back.
    pub ready: u64,
    /// Waiting for the end of a delay or backoff.
    pub delayed: u64,
    /// Held by a consumer, or out of attempts and about to become a dead letter.
    pub in_flight: u64,
    /// Dead letters.
    pub dead: u64,
}

/// A message that no consumer has.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct WaitingMessage {
    /// The message's id, unless it gets one when it is delivered; see [`MessageId`].
    pub id: Option<MessageId>,
    /// Its content.
    pub body: Value,
    /// The number of times it was delivered.
    pub attempts: u32,
    /// How long it has been ready, by the sender's and the reader's wall clocks. `None` if it timed
    /// out, was given back without a delay, or its sender was older than 0.1.3.
    pub age: Option<Duration>,
    /// The rest of its delay.
    pub due_in: Duration,
    /// What [`Queue::cancel`] takes.
    pub reference: MessageRef,
}

/// A message that has not been delivered yet.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReadyMessage {
    /// The message's id.
    pub id: MessageId,
    /// Its content.
    pub body: Value,
    /// The time since it was sent or revived, by the sender's and the reader's wall clocks. `None`
    /// if the sender was older than 0.1.3.
    pub age: Option<Duration>,
}

impl Queue {
    /// Returns up to `limit` undelivered messages, oldest first. They stay in the queue.
    /// [`Queue::peek_ready`] also returns those that timed out, or have no id yet.
    ///
    /// # Errors
    /// If a read fails.
    pub async fn peek(&self, limit: u32) -> Result<Vec<ReadyMessage>, CoordinationError> {
        let keyspace = &self.keyspace;
        let snapshot = keyspace.coordinator.database.snapshot_of(&keyspace.range(&[])).await?;
        let ready = RangeQuery::new(keyspace.range(&[keys::READY])).limit(limit.into());
        let (mut messages, mut left, now_ms) = (Vec::new(), Some(ready), self.keyspace.now_ms());
        while let Some(query) = left {
            let page = snapshot.get_range(query).await?;
            for entry in page.entries {
                let Some(id) = keyspace.message_of(&entry.key) else { continue };
                let body = snapshot.get(&keyspace.message_key(keys::BODY, id)).await?;
                let age = keys::ready_since_ms(&entry.value)
                    .map(|since| Duration::from_millis(now_ms.saturating_sub(since)));
                messages.extend(body.map(|body| ReadyMessage { id, body: body.value, age }));
            }
            left = page.next;
        }
        Ok(messages)
    }

    /// Returns up to `limit` messages that wait for a consumer, in the order of delivery.
    ///
    /// # Errors
    /// If a read fails.
    pub async fn peek_ready(&self, limit: u32) -> Result<Vec<WaitingMessage>, CoordinationError> {
        self.at_one_revision(|revision| self.ready_at(revision, limit)).await
    }

    /// Returns up to `limit` messages whose delay or backoff has not ended, by due time.
    ///
    /// # Errors
    /// If a read fails.
    pub async fn peek_delayed(&self, limit: u32) -> Result<Vec<WaitingMessage>, CoordinationError> {
        let read = |revision: Revision| async move {
            let delayed = self.keyspace.due_after(self.keyspace.now_ms());
            self.describe(self.messages(delayed, limit, &revision.into()).await?, revision).await
        };
        self.at_one_revision(read).await
    }

    /// Like [`Queue::counts`], but leaves out delayed messages, and counts those that timed out or
    /// were given back as in flight.
    ///
    /// # Errors
    /// If a read fails.
    pub async fn status(&self) -> Result<QueueStatus, CoordinationError> {
        self.at_one_revision(|revision| self.status_at(revision, self.keyspace.now_ms())).await
    }

    /// Returns the number of messages in each state, all at one revision.
    ///
    /// # Errors
    /// If a read fails.
    pub async fn counts(&self) -> Result<QueueCounts, CoordinationError> {
        self.at_one_revision(|revision| self.counts_at(revision)).await
    }

    /// Counts only the dead letters, which is quick however long the queue is.
    ///
    /// # Errors
    /// If a read fails.
    #[doc(hidden)]
    pub async fn dead_letter_count(&self) -> Result<u64, CoordinationError> {
        self.at_one_revision(|revision| self.count(self.keyspace.range(&[keys::DEAD]), revision))
            .await
    }

    async fn at_one_revision<T, F>(
        &self,
        read: impl Fn(Revision) -> F,
    ) -> Result<T, CoordinationError>
    where
        F: Future<Output = Result<T, ReadError>>,
    {
        let attempt = || async {
            // This waits for unfinished cross-shard commits, so its revision covers the whole
            // queue.
            let (all, projection) = (self.keyspace.range(&[]), Projection::KeysOnly);
            let first = ScanRequest { limit: 1, projection, ..ScanRequest::new(all) };
            let revision = self.keyspace.store().scan(first).await?.revision;
            read(revision).await.map_err(|error| match error {
                // After a resize or on a lagging replica, start again at a new revision.
                ReadError::Compacted { .. } | ReadError::FutureRevision { .. } => {
                    ReadError::Unavailable(error.to_string())
                }
                error => error,
            })
        };
        self.keyspace.retry(attempt).await
    }

    #[boxed]
    async fn status_at(&self, revision: Revision, now_ms: u64) -> Result<QueueStatus, ReadError> {
        let count = |kind| self.count(self.keyspace.range(&[kind]), revision);
        let due = self.count(self.keyspace.due_by(now_ms), revision);
        let (due, ready, in_flight, dead) = futures_util::try_join!(
            due,
            count(keys::READY),
            count(keys::IN_FLIGHT),
            count(keys::DEAD)
        )?;
        Ok(QueueStatus { ready: ready + due, in_flight, dead })
    }

    #[boxed]
    async fn counts_at(&self, revision: Revision) -> Result<QueueCounts, ReadError> {
        let now_ms = self.keyspace.now_ms();
        let (status, delayed, mut abandoned) = futures_util::try_join!(
            self.status_at(revision, now_ms),
            self.count(self.keyspace.due_after(now_ms), revision),
            self.abandoned(revision),
        )?;
        abandoned.retain(|message| message.attempts < self.options.attempts_max);
        Ok(QueueCounts {
            ready: status.ready + abandoned.len() as u64,
            delayed,
            in_flight: status.in_flight.saturating_sub(abandoned.len() as u64),
            dead: status.dead,
        })
    }

    async fn count(&self, range: KeyRange, revision: Revision) -> Result<u64, ReadError> {
        let (projection, consistency) = (Projection::CountOnly, Consistency::AtRevision(revision));
        let request = ScanRequest { projection, consistency, ..ScanRequest::new(range) };
        Ok(self.keyspace.store().scan(request).await?.count)
    }

    async fn abandoned(&self, revision: Revision) -> Result<Vec<StoredMessage>, ReadError> {
        let (range, pages) = (self.keyspace.range(&[keys::IN_FLIGHT]), revision.into());
        let in_flight = self.messages(range, u32::MAX, &pages).await?;
        let oldest = in_flight.first().map_or(revision, |oldest| oldest.revision);
        self.unclaimed(in_flight, super::MessageId::new(oldest), &pages).await
    }

    #[boxed]
    async fn ready_at(
        &self,
        revision: Revision,
        limit: u32,
    ) -> Result<Vec<WaitingMessage>, ReadError> {
        let (keyspace, now_ms) = (&self.keyspace, self.keyspace.now_ms());
        let pages = revision.into();
        let (mut messages, ready, batched, mut due) = futures_util::try_join!(
            self.abandoned(revision),
            self.messages(keyspace.range(&[keys::READY]), limit, &pages),
            self.messages(keyspace.due_by(0), limit, &pages),
            self.messages(keyspace.due_after(0), limit, &pages),
        )?;
        due.retain(|message| message.due_ms() <= now_ms);
        messages.extend(in_delivery_order(ready, batched, due));
        messages.truncate(limit as usize);
        self.describe(messages, revision).await
    }

    async fn describe(
        &self,
        messages: Vec<StoredMessage>,
        revision: Revision,
    ) -> Result<Vec<WaitingMessage>, ReadError> {
        let (mut described, now_ms) = (Vec::new(), self.keyspace.now_ms());
        for message in messages {
            let body = self.body_of(&message, revision).await?;
            described.push(WaitingMessage {
                id: message.id(),
                reference: MessageRef::of(&message, &body),
                body,
                attempts: message.attempts,
                age: message
                    .since_ms
                    .map(|since| Duration::from_millis(now_ms.saturating_sub(since))),
                due_in: Duration::from_millis(message.due_ms().saturating_sub(now_ms)),
            });
        }
        Ok(described)
    }
}
