//! The delivery of messages: the choice of one, and its claim.

use aspen_core::runtime::boxed;
use aspen_core::runtime::{self, Backoff};
use aspen_core::{Consistency, ReadError, ReadRequest, Rejection, Revision, Value, WriteFailure};
use aspen_txn::TransactionBuilder;

use super::head::REVIVAL_MARK_TTL_MS;
use super::message::{Message, MessageId};
use super::receipt::DeliveryReceipt;
use super::search::{QueueScan, readable};
use super::stored::StoredMessage;
use super::{Queue, keys};
use crate::coordination::CoordinationError;
use crate::coordination::coordinator::milliseconds;

/// A conflict shows that another consumer has got on, so a claim pauses only after this many.
const PROMPT_RETRIES: u32 = 4;

/// Those pauses, in milliseconds: as long as another consumer's transaction takes.
const CLAIM_BACKOFF_MS: std::ops::Range<u64> = 2..100;

/// The outcome of an attempt to claim a message.
pub(super) enum ClaimOutcome {
    /// The caller has claimed it.
    Message(Box<Message>),
    /// There was none.
    Empty(QueueScan),
}

impl Queue {
    /// Claims one of the oldest messages; the oldest, unless other consumers want it too.
    #[boxed]
    pub(super) async fn claim(&self) -> Result<ClaimOutcome, CoordinationError> {
        let mut backoff = Backoff::new(CLAIM_BACKOFF_MS.start, CLAIM_BACKOFF_MS.end);
        let (local, mut conflicts) = (self.local(), 0);
        loop {
            let candidates = local.candidates();
            if let Some(mut scan) = self.search(candidates).await? {
                if scan.available.is_empty() {
                    return Ok(ClaimOutcome::Empty(scan));
                }
                let choices = scan.available.len().min(candidates as usize);
                let chosen = scan.available.swap_remove(runtime::random_u64() as usize % choices);
                if chosen.attempts < self.options.attempts_max {
                    if let Some(message) = self.deliver(&chosen, &scan).await? {
                        return Ok(ClaimOutcome::Message(Box::new(message)));
                    }
                } else if self.make_dead_letter(&chosen).await? {
                    continue;
                }
                local.note_conflict();
                conflicts += 1;
                if conflicts < PROMPT_RETRIES {
                    continue;
                }
            }
            runtime::sleep(backoff.pause()).await;
        }
    }

    /// Claims a message. Returns `None` if another consumer was quicker.
    async fn deliver(
        &self,
        message: &StoredMessage,
        scan: &QueueScan,
    ) -> Result<Option<Message>, CoordinationError> {
        let keyspace = &self.keyspace;
        let body = match scan.gathered.value(&keyspace.body_key(message)) {
            Some(Some(body)) => Ok(body.value.clone()),
            _ => self.body_of(message, scan.revision).await,
        };
        let Some(body) = readable(body)? else { return Ok(None) };
        let (id, claim, version) = match message.id() {
            Some(id) if keyspace.kind_of(&message.entry.key) == Some(keys::IN_FLIGHT) => {
                (id, if_unchanged(message), message.entry.version)
            }
            Some(id) if message.slot.is_some() => {
                let mark = keyspace.revival_mark();
                (id, removal(message).set_with_ttl(mark, Value::default(), REVIVAL_MARK_TTL_MS), 0)
            }
            Some(id) => (id, removal(message), 0),
            None => {
                let Some(id) = self.assign_id(message, body.clone()).await? else {
                    return Ok(None);
                };
                let in_flight = keyspace.message_key(keys::IN_FLIGHT, id);
                (id, TransactionBuilder::new().read(in_flight, id.revision()), 1)
            }
        };
        let attempt = message.attempts + 1;
        let is_last = attempt >= self.options.attempts_max;
        let backoff_ms = if is_last { 0 } else { self.backoff.after(attempt) };
        let receipt = DeliveryReceipt { attempt, version: version + 1, backoff_ms }.issue()?;
        let claim_key = keyspace.message_key(keys::CLAIM, id);
        let claim = claim
            .read(claim_key.clone(), Revision::ZERO)
            .set(keyspace.message_key(keys::IN_FLIGHT, id), keys::number(attempt)?)
            .set_with_ttl(claim_key, receipt.clone(), milliseconds(self.options.visibility));
        let claimed = self.try_commit(claim).await?;
        Ok(claimed.map(|_| Message::new(keyspace.clone(), id, body, attempt, receipt)))
    }

    pub(super) async fn body_of(
        &self,
        message: &StoredMessage,
        revision: Revision,
    ) -> Result<Value, ReadError> {
        let keys = vec![self.keyspace.body_key(message)];
        let request = ReadRequest { keys, consistency: Consistency::AtRevision(revision) };
        let body = self.keyspace.store().read(request).await?.values.pop().flatten();
        let missing =
            || ReadError::Corrupt(format!("message {} of a queue has no body", message.revision));
        Ok(body.ok_or_else(missing)?.value)
    }

    /// Moves a scheduled message to the front of the queue, as if it had been given back.
    async fn assign_id(
        &self,
        message: &StoredMessage,
        body: Value,
    ) -> Result<Option<MessageId>, CoordinationError> {
        let mut moved = removal(message).delete(self.keyspace.body_key(message));
        for (kind, value) in [(keys::BODY, body), (keys::IN_FLIGHT, keys::number(0)?)] {
            let (key, position) = self.keyspace.unstamped_key(kind);
            moved = moved.set_versionstamped(key, value, position);
        }
        Ok(self.try_commit(moved).await?.map(MessageId::new))
    }

    /// Makes a message a dead letter, if it is still as it was read. Its body stays where it is.
    async fn make_dead_letter(&self, message: &StoredMessage) -> Result<bool, CoordinationError> {
        let key = |kind| self.keyspace.message_key(kind, MessageId::new(message.revision));
        let moved = removal(message)
            .read(key(keys::CLAIM), Revision::ZERO)
            .set(key(keys::DEAD), keys::number(message.attempts)?);
        Ok(self.try_commit(moved).await?.is_some())
    }

    /// Returns the commit's revision, or `None` after a conflict.
    async fn try_commit(
        &self,
        transaction: TransactionBuilder,
    ) -> Result<Option<Revision>, CoordinationError> {
        match transaction.execute(&**self.keyspace.store()).await {
            Ok(outcome) => Ok(Some(outcome.revision)),
            Err(error) => match error.failure {
                WriteFailure::Rejected(Rejection::Conflict(_)) => Ok(None),
                _ => Err(error.into()),
            },
        }
    }
}

/// A transaction that commits only if nobody has taken the message since it was read.
fn if_unchanged(message: &StoredMessage) -> TransactionBuilder {
    TransactionBuilder::new().read(message.entry.key.clone(), message.entry.mod_revision)
}

fn removal(message: &StoredMessage) -> TransactionBuilder {
    if_unchanged(message).delete(message.entry.key.clone())
}
