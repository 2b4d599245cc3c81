//! Sends messages, alone or as part of a transaction.

use std::collections::BTreeSet;
use std::time::Duration;

use aspen_core::{Key, Value};
use aspen_txn::Transaction;
use parking_lot::Mutex;

use super::schedule::{self, ScheduleSlot};
use super::{MessageId, Queue, keys};
use crate::coordination::CoordinationError;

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
        let send = async |tx: Transaction| self.enqueue_in(&tx, body.clone(), delay);
        // A new client compares its clock with the nodes' at its first request.
        self.keyspace.store().learn_shards().await?;
        self.keyspace.coordinator.database.run(send).await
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
        let keyspace = &self.keyspace;
        let due_ms = if delay.is_zero() { 0 } else { schedule::due_ms(keyspace.now_ms(), delay)? };
        let sent = tx.attachment::<Mutex<SentMessages>>();
        let mut sent = sent.lock();
        let (ready, position) = keyspace.unstamped_key(keys::READY);
        let ([state_key, body_key], position) = if delay.is_zero()
            && sent.ready.insert(ready.clone())
        {
            ([ready, keyspace.unstamped_key(keys::BODY).0], position)
        } else {
            let slot = ScheduleSlot { due_ms, index: sent.scheduled, ..ScheduleSlot::default() };
            sent.scheduled += 1;
            let kinds = [keys::SCHEDULED, keys::SCHEDULED_BODY];
            (kinds.map(|kind| keyspace.slot_key(kind, slot)), keyspace.slot_stamp_position())
        };
        tx.set_versionstamped(body_key, body, position)?;
        Ok(tx.set_versionstamped(state_key, keys::ready_since(keyspace.now_ms())?, position)?)
    }
}
