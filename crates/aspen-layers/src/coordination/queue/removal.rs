//! Removes messages without delivering them.

use aspen_core::runtime::boxed;
use aspen_core::{Key, KeyRange, Revision};
use aspen_txn::{RangeQuery, Transaction};

use super::reference::Target;
use super::schedule::ScheduleSlot;
use super::{MessageId, MessageRef, Queue, keys};
use crate::coordination::CoordinationError;

/// The messages that one transaction removes.
const REMOVED_MESSAGES_MAX: u32 = 500;

/// Whether to remove the messages that consumers hold.
#[derive(Clone, Copy, PartialEq)]
enum Claimed {
    Keep,
    Remove,
}

impl Queue {
    /// Removes a waiting message. Returns false if a consumer holds it, if it is a dead letter, or
    /// if the reference no longer finds it.
    ///
    /// # Errors
    /// See [`CoordinationError`].
    pub async fn cancel(&self, message: MessageRef) -> Result<bool, CoordinationError> {
        self.keyspace.coordinator.database.run(async |tx| self.cancel_in(&tx, message).await).await
    }

    /// Like [`Queue::cancel`], if and when the transaction commits. It does not find the messages
    /// that the same transaction has sent.
    ///
    /// # Errors
    /// If a read fails.
    #[boxed]
    pub async fn cancel_in(
        &self,
        tx: &Transaction,
        message: MessageRef,
    ) -> Result<bool, CoordinationError> {
        tx.atomically(|tx| async move { self.remove_waiting(&tx, message).await }).await
    }

    async fn remove_waiting(
        &self,
        tx: &Transaction,
        message: MessageRef,
    ) -> Result<bool, CoordinationError> {
        let state = match message.0 {
            Target::Id(id) => self.state_of(tx, id).await?,
            Target::Scheduled { slot, .. } => self.find_scheduled(tx, message, slot).await?,
        };
        match state {
            // This read conflicts with a delivery.
            Some(state) if tx.get(&state).await?.is_some() => {
                Ok(self.remove(tx, &[state], Claimed::Keep).await? > 0)
            }
            _ => Ok(false),
        }
    }

    /// Returns the key that says where a message waits, or that it is in flight.
    async fn state_of(
        &self,
        tx: &Transaction,
        id: MessageId,
    ) -> Result<Option<Key>, CoordinationError> {
        let kinds = [keys::READY, keys::IN_FLIGHT, keys::DEAD, keys::BODY];
        let keys = kinds.map(|kind| self.keyspace.message_key(kind, id));
        match tx.get_many(&keys).await?.iter().position(Option::is_some) {
            Some(waiting @ (0 | 1)) => Ok(Some(keys[waiting].clone())),
            // Only a retry has no other key with its id.
            Some(3) => {
                let is_it = |slot: ScheduleSlot| slot.is_retry() && slot.revision == id.revision();
                let found = self.slots(self.keyspace.due_after(0), is_it).await?;
                Ok(found.first().map(|slot| self.keyspace.slot_key(keys::SCHEDULED, *slot)))
            }
            _ => Ok(None),
        }
    }

    async fn find_scheduled(
        &self,
        tx: &Transaction,
        message: MessageRef,
        wanted: ScheduleSlot,
    ) -> Result<Option<Key>, CoordinationError> {
        let first = self.keyspace.slot_key(keys::SCHEDULED, wanted);
        if wanted.revision != Revision::ZERO {
            return Ok(Some(first));
        }
        let range = KeyRange { start: first.into_bytes(), ..self.keyspace.due_by(wanted.due_ms) };
        for slot in self.slots(range, |slot| slot.index == wanted.index).await? {
            let body = tx.get(&self.keyspace.slot_key(keys::SCHEDULED_BODY, slot)).await?;
            if body.is_some_and(|body| MessageRef::scheduled(wanted, &body) == message) {
                return Ok(Some(self.keyspace.slot_key(keys::SCHEDULED, slot)));
            }
        }
        Ok(None)
    }

    /// Searches the schedule in transactions of its own, which may take long together.
    async fn slots(
        &self,
        range: KeyRange,
        is_wanted: impl Fn(ScheduleSlot) -> bool,
    ) -> Result<Vec<ScheduleSlot>, CoordinationError> {
        let database = &self.keyspace.coordinator.database;
        let (mut slots, mut left) = (Vec::new(), Some(RangeQuery::new(range)));
        while let Some(query) = left {
            let page = database.run(async |tx| tx.get_range(query.clone()).await).await?;
            let found = page.entries.iter().filter_map(|(key, _)| self.keyspace.slot_of(key));
            slots.extend(found.filter(|slot| is_wanted(*slot)));
            left = page.next;
        }
        Ok(slots)
    }

    /// Removes all waiting messages, delayed ones included, in batches. Returns their number. Dead
    /// letters stay, and so do the messages that consumers hold.
    ///
    /// # Errors
    /// See [`CoordinationError`]. Earlier batches stay removed.
    pub async fn purge(&self) -> Result<u64, CoordinationError> {
        self.remove_all(&[keys::SCHEDULED, keys::READY, keys::IN_FLIGHT], Claimed::Keep).await
    }

    /// Removes all dead letters, in batches. Returns their number.
    ///
    /// # Errors
    /// As [`Queue::purge`].
    pub async fn discard_all(&self) -> Result<u64, CoordinationError> {
        self.remove_all(&[keys::DEAD], Claimed::Keep).await
    }

    /// Removes the queue with all its messages, in batches, and returns their number. Consumers
    /// fail to acknowledge those that they hold. The next message creates the queue again.
    ///
    /// # Errors
    /// As [`Queue::purge`].
    pub async fn destroy(&self) -> Result<u64, CoordinationError> {
        // A message that a consumer moves meanwhile goes to a kind that comes later.
        let states = [keys::SCHEDULED, keys::READY, keys::IN_FLIGHT, keys::SCHEDULED, keys::DEAD];
        let removed = self.remove_all(&states, Claimed::Remove).await?;
        // Consumers before 0.1.5 leave a reason behind when they acknowledge its message.
        self.remove_all(&[keys::REASON], Claimed::Remove).await?;
        let unmark = async |tx: Transaction| tx.delete(self.keyspace.revival_mark());
        self.keyspace.coordinator.database.run(unmark).await?;
        Ok(removed)
    }

    #[boxed]
    async fn remove_all(&self, kinds: &[u8], claimed: Claimed) -> Result<u64, CoordinationError> {
        let (database, mut removed) = (&self.keyspace.coordinator.database, 0);
        for kind in kinds {
            let mut range = self.keyspace.range(&[*kind]);
            // Later messages stay, so that this ends however fast they are sent.
            let newest = RangeQuery::new(range.clone()).reverse().limit(1);
            let newest = database.run(async |tx| tx.snapshot().get_range(newest.clone()).await);
            let Some((newest, _)) = newest.await?.entries.pop() else { continue };
            range.end = Some(newest.successor());
            let mut left = Some(RangeQuery::new(range).page(REMOVED_MESSAGES_MAX));
            while let Some(query) = left {
                let step = async |tx: Transaction| {
                    let page = tx.get_range(query.clone()).await?;
                    let states: Vec<_> = page.entries.into_iter().map(|(key, _)| key).collect();
                    Ok::<_, CoordinationError>((
                        self.remove(&tx, &states, claimed).await?,
                        page.next,
                    ))
                };
                let (count, next) = database.run(step).await?;
                (removed, left) = (removed + count, next);
            }
        }
        Ok(removed)
    }

    /// Removes messages by the keys of their states, which the transaction must have read.
    async fn remove(
        &self,
        tx: &Transaction,
        states: &[Key],
        claimed: Claimed,
    ) -> Result<u64, CoordinationError> {
        let (keyspace, mut removed) = (&self.keyspace, 0);
        for state in states {
            match (keyspace.kind_of(state), keyspace.slot_of(state), keyspace.message_of(state)) {
                (Some(keys::SCHEDULED), Some(slot), _) if slot.is_retry() => {
                    self.delete_contents(tx, MessageId::new(slot.revision))?;
                }
                (Some(keys::SCHEDULED), Some(slot), _) => {
                    tx.delete(keyspace.slot_key(keys::SCHEDULED_BODY, slot))?;
                }
                (Some(keys::IN_FLIGHT), _, Some(id)) => {
                    let claim = keyspace.message_key(keys::CLAIM, id);
                    if claimed == Claimed::Keep && tx.get(&claim).await?.is_some() {
                        continue;
                    }
                    tx.delete(claim)?;
                    self.delete_contents(tx, id)?;
                }
                (Some(keys::READY | keys::DEAD), _, Some(id)) => self.delete_contents(tx, id)?,
                _ => {}
            }
            tx.delete(state.clone())?;
            removed += 1;
        }
        Ok(removed)
    }

    pub(super) fn delete_contents(
        &self,
        tx: &Transaction,
        id: MessageId,
    ) -> Result<(), CoordinationError> {
        tx.delete(self.keyspace.message_key(keys::BODY, id))?;
        Ok(tx.delete(self.keyspace.message_key(keys::REASON, id))?)
    }
}
