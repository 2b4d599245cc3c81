//! Sends messages, alone or as part of a transaction.

use std::collections::BTreeSet;
use std::time::Duration;

use aspen_core::{Key, StampPosition, TRANSACTION_OPERATIONS_MAX, Value, runtime};
use aspen_txn::Transaction;
use parking_lot::Mutex;

use super::schedule::{self, ScheduleSlot};
use super::{MessageId, MessageRef, Queue, keys};
use crate::coordination::CoordinationError;

// A slot's index has 16 bits for the number of the message.
const _: () = assert!(TRANSACTION_OPERATIONS_MAX < u16::MAX as usize);

/// The messages that a transaction has sent so far.
#[derive(Default)]
struct SentMessages {
    /// The unstamped keys of the ready messages: at most one for each queue.
    ready: BTreeSet<Key>,
    scheduled: u32,
}

impl Queue {
    /// Adds a message. Concurrent calls do not conflict.
    ///
    /// # Errors
    /// See [`CoordinationError`]. If `may_have_applied` is true, the message may be in the queue.
    pub async fn enqueue(&self, body: Value) -> Result<MessageId, CoordinationError> {
        let send = async |tx: Transaction| self.enqueue_in(&tx, body.clone(), Duration::ZERO);
        let committed = self.keyspace.coordinator.database.run_committed(send).await?;
        Ok(MessageId::new(committed.revision.unwrap_or_default()))
    }

    /// Adds a message that is delivered after `delay`, as measured by the wall clocks of the sender
    /// and the consumer. It gets its id then, from a consumer of version 0.1.4 or later.
    ///
    /// # Errors
    /// As [`Queue::enqueue`], or if the delay exceeds ten years.
    pub async fn enqueue_after(
        &self,
        body: Value,
        delay: Duration,
    ) -> Result<(), CoordinationError> {
        self.submit(body, delay).await.map(drop)
    }

    /// Adds a message if and when the transaction commits. This reads nothing. The delay may be
    /// zero, and counts from this call; see [`Queue::enqueue_after`].
    ///
    /// A transaction can send several messages, which keep their order. All but its first in each
    /// queue need a consumer of version 0.1.4 or later.
    ///
    /// # Errors
    /// If the delay exceeds ten years, or the transaction has finished or exceeds a limit.
    pub fn enqueue_in(
        &self,
        tx: &Transaction,
        body: Value,
        delay: Duration,
    ) -> Result<(), CoordinationError> {
        let (ready, position) = self.keyspace.unstamped_key(keys::READY);
        if !delay.is_zero() {
            return self.submit_in(tx, body, delay).map(drop);
        }
        if !tx.attachment::<Mutex<SentMessages>>().lock().ready.insert(ready.clone()) {
            return self.schedule(tx, body, 0).map(drop);
        }
        self.store(tx, [ready, self.keyspace.unstamped_key(keys::BODY).0], position, body)
    }

    /// Like [`Queue::enqueue_after`], but returns a reference for [`Queue::cancel`].
    ///
    /// # Errors
    /// As [`Queue::enqueue_after`].
    pub async fn submit(
        &self,
        body: Value,
        delay: Duration,
    ) -> Result<MessageRef, CoordinationError> {
        if delay.is_zero() {
            return Ok(self.enqueue(body).await?.into());
        }
        let send = async |tx: Transaction| self.submit_in(&tx, body.clone(), delay);
        // A new client compares its clock with the nodes' at its first request.
        self.keyspace.store().learn_shards().await?;
        self.keyspace.coordinator.database.run(send).await
    }

    /// Like [`Queue::enqueue_in`], but returns a reference for [`Queue::cancel`], which the same
    /// transaction can store. Even without a delay, the message is ordered as a delayed one.
    ///
    /// # Errors
    /// As [`Queue::enqueue_in`].
    pub fn submit_in(
        &self,
        tx: &Transaction,
        body: Value,
        delay: Duration,
    ) -> Result<MessageRef, CoordinationError> {
        let due_ms = schedule::due_ms(self.keyspace.now_ms(), delay)?;
        Ok(MessageRef::scheduled(self.schedule(tx, body.clone(), due_ms)?, &body))
    }

    fn schedule(
        &self,
        tx: &Transaction,
        body: Value,
        due_ms: u64,
    ) -> Result<ScheduleSlot, CoordinationError> {
        let sent = tx.attachment::<Mutex<SentMessages>>();
        let mut sent = sent.lock();
        // The random half tells equal messages of different commits apart.
        let index = sent.scheduled << 16 | u32::from(runtime::random_u64() as u16);
        let slot = ScheduleSlot { due_ms, index, ..ScheduleSlot::default() };
        let kinds = [keys::SCHEDULED, keys::SCHEDULED_BODY];
        let keys = kinds.map(|kind| self.keyspace.slot_key(kind, slot));
        self.store(tx, keys, self.keyspace.slot_stamp_position(), body)?;
        sent.scheduled += 1;
        Ok(slot)
    }

    fn store(
        &self,
        tx: &Transaction,
        [state_key, body_key]: [Key; 2],
        position: StampPosition,
        body: Value,
    ) -> Result<(), CoordinationError> {
        tx.set_versionstamped(body_key, body, position)?;
        Ok(tx.set_versionstamped(
            state_key,
            keys::ready_since(self.keyspace.now_ms())?,
            position,
        )?)
    }
}
