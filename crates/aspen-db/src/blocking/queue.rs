//! Work queues of the blocking API.

use std::time::Duration;

use super::{Aspen, Transaction, blocking, wait};
use crate::Result;
use crate::coordination::{
    self, DeadLetter, MessageId, MessageRef, QueueCounts, QueueOptions, QueueStatus,
    TransactionQueue,
};

impl Aspen {
    /// See [`crate::Aspen::queue`].
    pub fn queue(&self, name: impl AsRef<[u8]>) -> Result<Queue> {
        self.0.queue(name).map(Queue)
    }

    /// See [`crate::Aspen::queue_with`].
    pub fn queue_with(&self, name: impl AsRef<[u8]>, options: QueueOptions) -> Result<Queue> {
        self.0.queue_with(name, options).map(Queue)
    }
}

impl Transaction {
    /// See [`crate::Transaction::queue`].
    pub fn queue(&self, queue: &Queue) -> TransactionQueue {
        self.0.queue(&queue.0)
    }

    /// See [`TransactionQueue::cancel`].
    pub fn cancel(&self, queue: &Queue, message: impl Into<MessageRef>) -> Result<bool> {
        wait(self.queue(queue).cancel(message))
    }

    /// See [`crate::Transaction::ack`].
    pub fn ack(&self, message: &Message) -> Result<()> {
        wait(self.0.ack(&message.0))
    }
}

/// A work queue; see [`coordination::Queue`]. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Queue(coordination::Queue);

impl Queue {
    blocking! { "coordination::Queue":
        fn send(body: impl AsRef<[u8]>) -> ();
        fn send_after(body: impl AsRef<[u8]>, delay: Duration) -> ();
        fn status() -> QueueStatus;
        fn counts() -> QueueCounts;
        fn dead_letters(limit: u32) -> Vec<DeadLetter>;
        fn retry(id: MessageId) -> bool;
        fn retry_all() -> u64;
        fn discard(id: MessageId) -> bool;
        fn discard_all() -> u64;
        fn failure_reasons(letters: &[DeadLetter]) -> Vec<Option<String>>;
        fn submit(body: impl AsRef<[u8]>, delay: Duration) -> MessageRef;
        fn cancel(message: impl Into<MessageRef>) -> bool;
        fn purge() -> u64;
        fn destroy() -> u64;
    }

    /// See [`coordination::Queue::with_backoff`].
    pub fn with_backoff(self, first: Duration, longest: Duration) -> Result<Self> {
        self.0.with_backoff(first, longest).map(Self)
    }

    /// See [`coordination::Queue::receive`].
    pub fn receive(&self) -> Result<Message> {
        wait(self.0.receive()).map(Message)
    }

    /// See [`coordination::Queue::try_receive`].
    pub fn try_receive(&self) -> Result<Option<Message>> {
        Ok(wait(self.0.try_receive())?.map(Message))
    }

    /// See [`coordination::Queue::receive_timeout`].
    pub fn receive_timeout(&self, timeout: Duration) -> Result<Option<Message>> {
        Ok(wait(self.0.receive_timeout(timeout))?.map(Message))
    }
}

/// A received message; see [`coordination::Message`].
#[derive(Debug)]
#[must_use = "the message is delivered again unless it is acknowledged"]
pub struct Message(coordination::Message);

impl Message {
    /// See [`coordination::Message::id`].
    pub fn id(&self) -> MessageId {
        self.0.id()
    }

    /// See [`coordination::Message::body`].
    pub fn body(&self) -> &[u8] {
        self.0.body()
    }

    /// See [`coordination::Message::attempt`].
    pub fn attempt(&self) -> u32 {
        self.0.attempt()
    }

    /// See [`coordination::Message::with_reason`].
    pub fn with_reason(self, reason: impl std::fmt::Display) -> Self {
        Self(self.0.with_reason(reason))
    }

    /// See [`coordination::Message::ack`].
    pub fn ack(self) -> Result<()> {
        wait(self.0.ack())
    }

    /// See [`coordination::Message::nack`].
    pub fn nack(self) -> Result<()> {
        wait(self.0.nack())
    }

    /// See [`coordination::Message::nack_after`].
    pub fn nack_after(self, delay: Duration) -> Result<()> {
        wait(self.0.nack_after(delay))
    }

    /// See [`coordination::Message::extend`].
    pub fn extend(&self, visibility: Duration) -> Result<()> {
        wait(self.0.extend(visibility))
    }
}
