//! Messages as consumers hold them, and dead letters.

use std::time::Duration;

use aspen_core::runtime::boxed;
use aspen_core::{
    AtomicOperation, Compare, CompareOperator, CompareTarget, Consistency, Key, Operation,
    ReadRequest, Revision, Value, validate_ttl,
};
use aspen_txn::{Transaction, TransactionBuilder};

use super::receipt::DeliveryReceipt;
use super::schedule::{self, ScheduleSlot};
use super::{Queue, keys};
use crate::coordination::CoordinationError;
use crate::coordination::coordinator::milliseconds;
use crate::coordination::keyspace::Keyspace;

/// A longer reason for a failure is cut to this many bytes.
pub(crate) const QUEUE_REASON_BYTES_MAX: usize = 1024;

/// The id of a message in its queue. Ids increase in enqueue order, except that delayed messages,
/// and all but the first of one transaction, get theirs when they are first delivered.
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
    reason: Option<String>,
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
        Self { keyspace, id, body, attempt, receipt, reason: None }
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

    /// Says why this attempt has failed. Giving the message back stores the reason, for
    /// [`Queue::failure_reasons`].
    pub fn with_reason(self, reason: &str) -> Self {
        let reason = &reason[..reason.floor_char_boundary(QUEUE_REASON_BYTES_MAX)];
        Self { reason: Some(reason.to_owned()), ..self }
    }

    /// Acknowledges the message as processed, which removes it from the queue. This still works
    /// after the visibility timeout, as long as no other consumer has taken the message.
    ///
    /// # Errors
    /// [`CoordinationError::LeaseLost`] if the message was redelivered, became a dead letter or was
    /// already settled. If `may_have_applied` is true, it may have been removed.
    pub async fn ack(self) -> Result<(), CoordinationError> {
        let deletes: Vec<_> = self.keys().map(|key| Operation::Delete { key }).collect();
        self.while_latest(&deletes).await
    }

    /// Acknowledges the message if and when the transaction commits. Only one such transaction can
    /// commit for each message, so its writes take effect exactly once.
    ///
    /// # Errors
    /// As [`Message::ack`]. Return the error from the transaction, so that it writes nothing.
    pub async fn ack_in(&self, tx: &Transaction) -> Result<(), CoordinationError> {
        tx.atomically(|tx| async move {
            self.attempts_in(&tx).await?;
            Ok(self.keys().try_for_each(|key| tx.delete(key))?)
        })
        .await
    }

    /// Resets the visibility timeout to `visibility` from now, replacing the remaining time.
    ///
    /// # Errors
    /// As [`Message::ack`], and also once the timeout has expired, or if `visibility` is outside
    /// the limits for a lease's TTL. The error names the limit.
    pub async fn extend(&self, visibility: Duration) -> Result<(), CoordinationError> {
        let ttl_ms = milliseconds(visibility);
        validate_ttl(ttl_ms)?;
        let (key, value) = (self.key(keys::CLAIM), self.receipt.clone());
        self.execute_if(self.still_claimed(), &[Operation::PutTtl { key, value, ttl_ms }]).await
    }

    /// Makes the message available again, at once or after the delay of [`Queue::with_backoff`].
    /// This delivery counts as an attempt.
    ///
    /// # Errors
    /// As [`Message::ack`].
    pub async fn give_back(self) -> Result<(), CoordinationError> {
        let backoff_ms =
            DeliveryReceipt::parse(&self.receipt).map_or(0, |receipt| receipt.backoff_ms);
        self.give_back_after(Duration::from_millis(backoff_ms)).await
    }

    /// Like [`Message::give_back`], with a delay in place of the backoff; see
    /// [`Queue::enqueue_after`]. The message keeps its id, and is not in flight while it waits.
    ///
    /// # Errors
    /// As [`Message::ack`], or if the delay exceeds ten years.
    pub async fn give_back_after(self, delay: Duration) -> Result<(), CoordinationError> {
        let (claim, in_flight) = (self.key(keys::CLAIM), self.key(keys::IN_FLIGHT));
        let reason = self.reason.as_ref().map(|text| keys::reason(self.delivery(), text));
        let reason = reason.transpose()?.map(|value| (self.key(keys::REASON), value));
        if delay.is_zero() {
            // Adding zero raises the key's version, which invalidates the receipt.
            let touch = Operation::Atomic {
                key: in_flight,
                operation: AtomicOperation::Add(keys::number(0)?),
            };
            let mut operations = vec![Operation::Delete { key: claim }, touch];
            operations.extend(reason.map(|(key, value)| Operation::put(key, value)));
            return self.while_latest(&operations).await;
        }
        let slot = ScheduleSlot::retry(self.id, schedule::due_ms(self.keyspace.now_ms(), delay)?);
        let reschedule = async |tx: Transaction| {
            let attempts = self.attempts_in(&tx).await?;
            tx.delete(claim.clone())?;
            tx.delete(in_flight.clone())?;
            reason.clone().map(|(key, value)| tx.set(key, value)).transpose()?;
            Ok::<_, CoordinationError>(
                tx.set(self.keyspace.slot_key(keys::SCHEDULED, slot), attempts)?,
            )
        };
        self.keyspace.coordinator.database.run(reschedule).await
    }

    fn key(&self, kind: u8) -> Key {
        self.keyspace.message_key(kind, self.id)
    }

    /// Returns the attempt, which a handle from [`Queue::delivery`] has only in its receipt.
    fn delivery(&self) -> u32 {
        DeliveryReceipt::parse(&self.receipt).map_or(self.attempt, |receipt| receipt.attempt)
    }

    fn keys(&self) -> impl Iterator<Item = Key> {
        let reason = (self.delivery() > 1).then_some(keys::REASON);
        let kinds = [keys::CLAIM, keys::IN_FLIGHT, keys::BODY].into_iter().chain(reason);
        kinds.map(|kind| self.key(kind))
    }

    fn still_claimed(&self) -> Vec<Compare> {
        vec![Compare::value(self.key(keys::CLAIM), self.receipt.clone())]
    }

    /// Returns the conditions under which this delivery has timed out, but is still the latest.
    fn merely_timed_out(&self) -> Result<Vec<Compare>, CoordinationError> {
        let receipt = DeliveryReceipt::parse(&self.receipt).ok_or(CoordinationError::LeaseLost)?;
        let (claim, in_flight) = (self.key(keys::CLAIM), self.key(keys::IN_FLIGHT));
        let target = CompareTarget::Version(receipt.version);
        Ok(vec![
            Compare::absent(claim),
            Compare::value(in_flight.clone(), keys::number(receipt.attempt)?),
            Compare { key: in_flight, target, operator: CompareOperator::Equal },
        ])
    }

    /// Returns the stored attempts, and makes the commit depend on this delivery being the latest.
    #[boxed]
    async fn attempts_in(&self, tx: &Transaction) -> Result<Value, CoordinationError> {
        let mut found = tx.get_many(&[self.key(keys::CLAIM), self.key(keys::IN_FLIGHT)]).await?;
        let attempts = found.pop().flatten().ok_or(CoordinationError::LeaseLost)?;
        let is_latest = match found.pop().flatten() {
            Some(claim) => claim == self.receipt,
            // A transaction cannot read versions. If these keys are newer, its commit conflicts.
            None => self.all_hold(self.merely_timed_out()?).await?,
        };
        if is_latest { Ok(attempts) } else { Err(CoordinationError::LeaseLost) }
    }

    async fn all_hold(&self, conditions: Vec<Compare>) -> Result<bool, CoordinationError> {
        let keys = conditions.iter().map(|condition| condition.key.clone()).collect();
        let request = ReadRequest { keys, consistency: Consistency::Linearizable };
        let found = self.keyspace.retry(|| self.keyspace.store().read(request.clone())).await?;
        Ok(conditions
            .iter()
            .zip(&found.values)
            .all(|(condition, entry)| condition.holds(entry.as_ref())))
    }

    /// Executes operations unless the message was settled or redelivered.
    async fn while_latest(&self, operations: &[Operation]) -> Result<(), CoordinationError> {
        match self.execute_if(self.still_claimed(), operations).await {
            Err(CoordinationError::LeaseLost) => {
                self.execute_if(self.merely_timed_out()?, operations).await
            }
            result => result,
        }
    }

    async fn execute_if(
        &self,
        conditions: Vec<Compare>,
        operations: &[Operation],
    ) -> Result<(), CoordinationError> {
        let transaction = TransactionBuilder::new().when(conditions).then(operations.to_vec());
        let outcome = transaction.execute(&**self.keyspace.store()).await?;
        if outcome.succeeded { Ok(()) } else { Err(CoordinationError::LeaseLost) }
    }
}
