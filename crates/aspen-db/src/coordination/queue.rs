//! Work queues.

use std::time::Duration;

use aspen_layers::coordination::{
    self as layer, DeadLetter, MessageId, MessageRef, QueueCounts, QueueOptions, QueueStatus,
};

use super::{bounded, none_if_timed_out};
use crate::keys::to_value;
use crate::{Aspen, Result, Transaction};

impl Aspen {
    /// Returns the queue with this name, with a visibility timeout of 30 seconds and 5 attempts.
    ///
    /// # Errors
    /// If the name is empty or too long.
    pub fn queue(&self, name: impl AsRef<[u8]>) -> Result<Queue> {
        self.queue_with(name, QueueOptions::default())
    }

    /// Returns a queue with another visibility timeout or number of attempts.
    ///
    /// # Errors
    /// If the name or an option is out of range.
    pub fn queue_with(&self, name: impl AsRef<[u8]>, options: QueueOptions) -> Result<Queue> {
        Ok(Queue { queue: self.coordinator().queue(name, options)?, db: self.clone() })
    }
}

impl Transaction {
    /// Returns a view of a queue whose messages are sent if and when this transaction commits.
    pub fn queue(&self, queue: &Queue) -> TransactionQueue {
        TransactionQueue { queue: queue.queue.clone(), tx: self.clone() }
    }

    /// Acknowledges a message if and when this transaction commits. Only one such transaction can
    /// commit for each message, so its writes take effect exactly once.
    ///
    /// # Errors
    /// As [`Message::ack`]. Return the error from the closure, so that it writes nothing.
    pub async fn ack(&self, message: &Message) -> Result<()> {
        Ok(message.message.ack_in(&self.tx).await?)
    }
}

/// A queue in a transaction; see [`Transaction::queue`].
#[derive(Clone, Debug)]
pub struct TransactionQueue {
    queue: layer::Queue,
    tx: Transaction,
}

impl TransactionQueue {
    /// Appends a message. This reads nothing, so it causes no conflicts.
    pub fn send(&self, body: impl AsRef<[u8]>) -> Result<()> {
        self.send_after(body, Duration::ZERO)
    }

    /// Sends a message with a delay, which counts from this call; see [`Queue::send_after`].
    pub fn send_after(&self, body: impl AsRef<[u8]>, delay: Duration) -> Result<()> {
        Ok(self.queue.enqueue_in(self.tx.raw(), to_value(body)?, delay)?)
    }

    /// Like [`TransactionQueue::send_after`], but returns a reference that the same transaction can
    /// store, to cancel the message later.
    pub fn submit(&self, body: impl AsRef<[u8]>, delay: Duration) -> Result<MessageRef> {
        Ok(self.queue.submit_in(self.tx.raw(), to_value(body)?, delay)?)
    }

    /// Removes a message that an earlier transaction has sent; see [`Queue::cancel`].
    pub async fn cancel(&self, message: impl Into<MessageRef>) -> Result<bool> {
        Ok(self.queue.cancel_in(self.tx.raw(), message.into()).await?)
    }
}

/// A work queue with at-least-once delivery. Cheap to clone.
///
/// A received message is hidden from other consumers for the visibility timeout. Unless it is
/// acknowledged by then, it is delivered again, and after its last attempt it becomes a dead
/// letter.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> aspen_db::Result<()> {
/// # let db = aspen_db::Aspen::memory().await?;
/// let jobs = db.queue("jobs")?;
/// jobs.send("resize image 7").await?;
///
/// let message = jobs.receive().await?;
/// assert_eq!(message.body(), b"resize image 7");
/// message.ack().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Queue {
    queue: layer::Queue,
    db: Aspen,
}

impl Queue {
    /// Makes [`Message::nack`] delay the messages that this handle receives: by `first` after their
    /// first attempt, and twice as long after each further one, but never by more than `longest`.
    ///
    /// # Errors
    /// If `first` exceeds `longest`, or that exceeds ten years.
    pub fn with_backoff(self, first: Duration, longest: Duration) -> Result<Self> {
        Ok(Self { queue: self.queue.with_backoff(first, longest)?, db: self.db })
    }

    /// Appends a message. This is a write of its own; see also [`Transaction::queue`].
    #[doc(alias = "enqueue", alias = "push")]
    pub async fn send(&self, body: impl AsRef<[u8]>) -> Result<()> {
        Ok(self.if_open()?.enqueue(to_value(body)?).await.map(drop)?)
    }

    /// Sends a message that is delivered after `delay`, as measured by the wall clocks of the
    /// sender and the consumer.
    #[doc(alias = "schedule")]
    pub async fn send_after(&self, body: impl AsRef<[u8]>, delay: Duration) -> Result<()> {
        Ok(self.if_open()?.enqueue_after(to_value(body)?, delay).await?)
    }

    /// Like [`Queue::send_after`], but returns a reference for [`Queue::cancel`].
    pub async fn submit(&self, body: impl AsRef<[u8]>, delay: Duration) -> Result<MessageRef> {
        Ok(self.if_open()?.submit(to_value(body)?, delay).await?)
    }

    /// Removes a waiting message. Returns false if a consumer holds it, if it is a dead letter, or
    /// if the reference no longer finds it.
    pub async fn cancel(&self, message: impl Into<MessageRef>) -> Result<bool> {
        Ok(self.if_open()?.cancel(message.into()).await?)
    }

    /// Removes all waiting messages, delayed ones included, in batches. Returns their number. Dead
    /// letters stay, and so do the messages that consumers hold.
    #[doc(alias = "clear")]
    pub async fn purge(&self) -> Result<u64> {
        Ok(self.if_open()?.purge().await?)
    }

    /// Removes the queue with all its messages, in batches, and returns their number. Consumers
    /// fail to acknowledge those that they hold. The next message creates the queue again.
    #[doc(alias = "drop")]
    pub async fn destroy(&self) -> Result<u64> {
        Ok(self.if_open()?.destroy().await?)
    }

    /// Waits for the oldest available message. Cancelling the future may use up one delivery of a
    /// message; prefer [`Queue::receive_timeout`] to a timeout around it.
    #[doc(alias = "dequeue", alias = "pop")]
    pub async fn receive(&self) -> Result<Message> {
        Ok(self.message(self.if_open()?.dequeue().await?))
    }

    /// Returns the oldest available message, or `None` if there is none.
    pub async fn try_receive(&self) -> Result<Option<Message>> {
        let message = bounded(Duration::ZERO, self.if_open()?.try_dequeue()).await??;
        Ok(message.map(|message| self.message(message)))
    }

    /// Waits for a message for at most `timeout`, or returns `None`. Without a quorum, it fails up
    /// to 10 seconds after the timeout.
    pub async fn receive_timeout(&self, timeout: Duration) -> Result<Option<Message>> {
        let message =
            none_if_timed_out(bounded(timeout, self.if_open()?.dequeue_waiting(timeout)).await?)?;
        Ok(message.map(|message| self.message(message)))
    }

    /// Counts the messages that are ready, in flight and dead. A message that has used up its
    /// attempts counts as in flight until a consumer next looks for a message.
    pub async fn status(&self) -> Result<QueueStatus> {
        let QueueCounts { ready, in_flight, dead, .. } = self.counts().await?;
        Ok(QueueStatus { ready, in_flight, dead })
    }

    /// Like [`Queue::status`], but also counts the messages that wait for a delay or backoff.
    pub async fn counts(&self) -> Result<QueueCounts> {
        Ok(self.if_open()?.counts().await?)
    }

    /// Returns up to `limit` messages that have used up their attempts, oldest first.
    pub async fn dead_letters(&self, limit: u32) -> Result<Vec<DeadLetter>> {
        Ok(self.if_open()?.dead_letters(limit).await?)
    }

    /// Returns the reason that the last attempt of each dead letter was given back with; see
    /// [`Message::with_reason`]. There is none if that attempt timed out.
    pub async fn failure_reasons(&self, letters: &[DeadLetter]) -> Result<Vec<Option<String>>> {
        Ok(self.if_open()?.failure_reasons(letters).await?)
    }

    /// Puts a dead letter back with fresh attempts. Returns false if none has this id.
    pub async fn retry(&self, id: MessageId) -> Result<bool> {
        Ok(self.if_open()?.revive(id).await?)
    }

    /// Puts all dead letters back, in batches, and returns their number.
    pub async fn retry_all(&self) -> Result<u64> {
        Ok(self.if_open()?.revive_all().await?)
    }

    /// Deletes a dead letter. Returns false if none has this id.
    pub async fn discard(&self, id: MessageId) -> Result<bool> {
        Ok(self.if_open()?.discard(id).await?)
    }

    /// Deletes all dead letters, in batches, and returns their number.
    pub async fn discard_all(&self) -> Result<u64> {
        Ok(self.if_open()?.discard_all().await?)
    }

    /// Returns the underlying queue, which can also read messages without delivering them.
    pub fn raw(&self) -> &layer::Queue {
        &self.queue
    }

    fn if_open(&self) -> Result<&layer::Queue> {
        self.db.if_open().map(|_| &self.queue)
    }

    fn message(&self, message: layer::Message) -> Message {
        Message { message, db: self.db.clone() }
    }
}

/// A received message.
#[derive(Debug)]
#[must_use = "the message is delivered again unless it is acknowledged"]
pub struct Message {
    message: layer::Message,
    /// Keeps an embedded node running.
    db: Aspen,
}

impl Message {
    /// Returns the id, which is the same in every delivery.
    pub fn id(&self) -> MessageId {
        self.message.id()
    }

    /// Returns the body.
    pub fn body(&self) -> &[u8] {
        self.message.body().as_bytes()
    }

    /// Returns how often the message has been delivered, starting at 1.
    pub fn attempt(&self) -> u32 {
        self.message.attempt()
    }

    /// Says why this attempt has failed, in up to 1,024 bytes. [`Message::nack`] stores the reason,
    /// for [`Queue::failure_reasons`].
    pub fn with_reason(self, reason: impl std::fmt::Display) -> Self {
        Self { message: self.message.with_reason(&reason.to_string()), ..self }
    }

    /// Removes the message from the queue.
    ///
    /// # Errors
    /// If the visibility timeout has passed and the message was delivered again.
    pub async fn ack(self) -> Result<()> {
        self.db.refuse_in_transaction()?;
        Ok(self.message.ack().await?)
    }

    /// Makes the message available again, immediately or after the delay of
    /// [`Queue::with_backoff`]. This delivery counts as an attempt.
    pub async fn nack(self) -> Result<()> {
        self.db.refuse_in_transaction()?;
        Ok(self.message.give_back().await?)
    }

    /// Like [`Message::nack`], with a delay in place of the backoff.
    pub async fn nack_after(self, delay: Duration) -> Result<()> {
        self.db.refuse_in_transaction()?;
        Ok(self.message.give_back_after(delay).await?)
    }

    /// Keeps the message hidden for `visibility` from now.
    pub async fn extend(&self, visibility: Duration) -> Result<()> {
        self.db.refuse_in_transaction()?;
        Ok(self.message.extend(visibility).await?)
    }
}
