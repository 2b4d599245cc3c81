//! Messages as consumers hold them, and dead letters.

use std::time::Duration;

use aspen_core::{Compare, Operation, Revision, Value, validate_ttl};
use aspen_txn::TransactionBuilder;

use super::{Queue, keys};
use crate::coordination::CoordinationError;
use crate::coordination::coordinator::milliseconds;
use crate::coordination::keyspace::Keyspace;

/// The id of a message in its queue. Ids increase in enqueue order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MessageId(Revision);

impl MessageId {
    /// Returns the id of the message that was enqueued at a revision.
    pub const fn new(revision: Revision) -> Self {
        Self(revision)
    }

    /// The revision.
    pub const fn revision(self) -> Revision {
        self.0
    }
}

impl std::fmt::Display for MessageId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

/// A message that was delivered `attempts_max` times without an acknowledgement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetter {
    /// The message's id.
    pub id: MessageId,
    /// Its content.
    pub body: Value,
    /// The number of times it was delivered.
    pub attempts: u32,
}

/// A dequeued message. If it is dropped, it is redelivered after its timeout.
#[derive(Debug)]
#[must_use = "a message that is not acknowledged is delivered again"]
pub struct Message {
    keyspace: Keyspace,
    id: MessageId,
    body: Value,
    attempt: u32,
    /// A random value of this delivery, which its claim holds.
    receipt: Value,
}

impl Queue {
    /// Returns a handle to a message that another process has dequeued, to acknowledge it, extend
    /// it or give it back. This reads nothing, so the handle's body is empty and its attempt is 0.
    pub fn delivery(&self, id: MessageId, receipt: Value) -> Message {
        Message::new(self.keyspace.clone(), id, Value::default(), 0, receipt)
    }
}

impl Message {
    pub(super) fn new(
        keyspace: Keyspace,
        id: MessageId,
        body: Value,
        attempt: u32,
        receipt: Value,
    ) -> Self {
        Self { keyspace, id, body, attempt, receipt }
    }

    /// Its id.
    pub fn id(&self) -> MessageId {
        self.id
    }

    /// Its content.
    pub fn body(&self) -> &Value {
        &self.body
    }

    /// Returns the number of deliveries, including this one.
    pub fn attempt(&self) -> u32 {
        self.attempt
    }

    /// Returns the value that identifies this delivery in [`Queue::delivery`].
    pub fn receipt(&self) -> &Value {
        &self.receipt
    }

    /// Acknowledges the message as processed, which removes it from the queue.
    ///
    /// # Errors
    /// [`CoordinationError::LeaseLost`] if the visibility timeout had expired: the message has
    /// been, or will be, redelivered. If `may_have_applied` is true, it may have been removed.
    pub async fn ack(self) -> Result<(), CoordinationError> {
        let removed = [keys::CLAIM, keys::IN_FLIGHT, keys::BODY];
        let delete = |kind| Operation::Delete { key: self.keyspace.message_key(kind, self.id) };
        self.while_claimed(removed.map(delete)).await
    }

    /// Resets the visibility timeout to `visibility` from now, replacing the remaining time.
    ///
    /// # Errors
    /// As [`Message::ack`], or if `visibility` is outside the limits for a lease's TTL. The error
    /// names the limit.
    pub async fn extend(&self, visibility: Duration) -> Result<(), CoordinationError> {
        let ttl_ms = milliseconds(visibility);
        validate_ttl(ttl_ms)?;
        let (key, value) = (self.keyspace.message_key(keys::CLAIM, self.id), self.receipt.clone());
        self.while_claimed([Operation::PutTtl { key, value, ttl_ms }]).await
    }

    /// Makes the message available to others at once; this delivery counts as an attempt.
    ///
    /// # Errors
    /// As [`Message::ack`].
    pub async fn give_back(self) -> Result<(), CoordinationError> {
        let key = self.keyspace.message_key(keys::CLAIM, self.id);
        self.while_claimed([Operation::Delete { key }]).await
    }

    /// Executes operations if this delivery still has the claim.
    async fn while_claimed(
        &self,
        operations: impl IntoIterator<Item = Operation>,
    ) -> Result<(), CoordinationError> {
        let claim = self.keyspace.message_key(keys::CLAIM, self.id);
        let outcome = TransactionBuilder::new()
            .when([Compare::value(claim, self.receipt.clone())])
            .then(operations)
            .execute(&**self.keyspace.store())
            .await?;
        match outcome.succeeded {
            true => Ok(()),
            false => Err(CoordinationError::LeaseLost),
        }
    }
}
