//! Messages as the keys of their states describe them.

use aspen_core::{Key, KeyValue, Revision};

use super::schedule::ScheduleSlot;
use super::{MessageId, keys};
use crate::coordination::keyspace::Keyspace;

/// A message that is scheduled, ready or in flight.
pub(super) struct StoredMessage {
    /// The key of its state.
    pub(super) entry: KeyValue,
    /// Its id if it has one, or else the commit that sent it.
    pub(super) revision: Revision,
    pub(super) slot: Option<ScheduleSlot>,
    /// How often it was delivered.
    pub(super) attempts: u32,
    /// The Unix time from which it is available, if that is known.
    pub(super) since_ms: Option<u64>,
}

impl StoredMessage {
    pub(super) fn id(&self) -> Option<MessageId> {
        self.slot.is_none_or(|slot| slot.is_retry()).then_some(MessageId::new(self.revision))
    }

    pub(super) fn due_ms(&self) -> u64 {
        self.slot.map_or(0, |slot| slot.due_ms)
    }
}

impl Keyspace {
    pub(super) fn stored_message(&self, entry: KeyValue) -> Option<StoredMessage> {
        let slot = self.slot_of(&entry.key);
        let revision =
            slot.map(|slot| slot.revision).or_else(|| self.stamp_revision(&entry.key))?;
        let due_ms = slot.map(|slot| slot.due_ms).filter(|due_ms| *due_ms > 0);
        // A value holds either attempts or a time, and its length tells which.
        let since_ms = due_ms.or(keys::ready_since_ms(&entry.value));
        let attempts = keys::number_of(&entry.value);
        Some(StoredMessage { entry, revision, slot, attempts, since_ms })
    }

    pub(super) fn body_key(&self, message: &StoredMessage) -> Key {
        match message.slot {
            Some(slot) if !slot.is_retry() => self.slot_key(keys::SCHEDULED_BODY, slot),
            _ => self.message_key(keys::BODY, MessageId::new(message.revision)),
        }
    }
}

/// Merges ready and batched messages by commit, and the result with due messages by time.
pub(super) fn in_delivery_order(
    mut ready: Vec<StoredMessage>,
    batched: Vec<StoredMessage>,
    due: Vec<StoredMessage>,
) -> Vec<StoredMessage> {
    ready.extend(batched);
    ready.sort_by_key(|message| message.revision);
    let (mut merged, mut due) = (Vec::new(), due.into_iter().peekable());
    for message in ready {
        while let Some(earlier) = due.next_if(|due| due.since_ms <= message.since_ms) {
            merged.push(earlier);
        }
        merged.push(message);
    }
    merged.extend(due);
    merged
}
