//! Work queues.

use std::time::Duration;

use aspen_layers::coordination::{self as layer, QueueOptions, QueueStatus};

use super::{bounded, none_if_timed_out};
use crate::keys::to_value;
use crate::{Aspen, Result};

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
    /// Appends a message. This is a write of its own, and cannot be part of a transaction.
    #[doc(alias = "enqueue", alias = "push")]
    pub async fn send(&self, body: impl AsRef<[u8]>) -> Result<()> {
        Ok(self.if_open()?.enqueue(to_value(body)?).await.map(drop)?)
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
        Ok(self.if_open()?.status().await?)
    }

    /// Returns the underlying queue, which lists, revives and discards dead letters.
    pub fn raw(&self) -> &layer::Queue {
        &self.queue
    }

    fn if_open(&self) -> Result<&layer::Queue> {
        self.db.if_open().map(|_| &self.queue)
    }

    fn message(&self, message: layer::Message) -> Message {
        Message { message, _db: self.db.clone() }
    }
}

/// A received message.
#[derive(Debug)]
#[must_use = "the message is delivered again unless it is acknowledged"]
pub struct Message {
    message: layer::Message,
    /// Keeps an embedded node running.
    _db: Aspen,
}

impl Message {
    /// Returns the body.
    pub fn body(&self) -> &[u8] {
        self.message.body().as_bytes()
    }

    /// Returns how often the message has been delivered, starting at 1.
    pub fn attempt(&self) -> u32 {
        self.message.attempt()
    }

    /// Removes the message from the queue.
    ///
    /// # Errors
    /// If the visibility timeout has passed and the message was delivered again.
    pub async fn ack(self) -> Result<()> {
        Ok(self.message.ack().await?)
    }

    /// Makes the message available again immediately. This delivery counts as an attempt.
    pub async fn nack(self) -> Result<()> {
        Ok(self.message.give_back().await?)
    }

    /// Keeps the message hidden for `visibility` from now.
    pub async fn extend(&self, visibility: Duration) -> Result<()> {
        Ok(self.message.extend(visibility).await?)
    }
}
