//! The delivery of messages: the choice of one, and its claim.

use std::collections::BTreeSet;

use aspen_core::runtime::{self, Backoff, Instant};
use aspen_core::{
    Consistency, KeyValue, Operation, ReadError, ReadRequest, Rejection, Revision,
    SCAN_RESULTS_MAX, ScanRequest, Value, WriteError, WriteFailure,
};
use aspen_txn::TransactionBuilder;
use futures_util::future::try_join;

use super::head::QueueHead;
use super::message::{Message, MessageId};
use super::{QUEUE_IN_FLIGHT_MAX, QueueOptions, keys};
use crate::boxed::boxed;
use crate::coordination::CoordinationError;
use crate::coordination::coordinator::milliseconds;
use crate::coordination::keyspace::Keyspace;

/// After conflicts, a consumer chooses at random from up to this many of the oldest messages. More
/// conflict less, and mix up the order more.
const CANDIDATES_MAX: usize = 32;

/// Pauses after a conflict, in milliseconds: as long as another consumer's transaction takes.
const CLAIM_BACKOFF_MS: std::ops::Range<u64> = 2..100;

/// The outcome of an attempt to claim a message.
pub(super) enum ClaimOutcome {
    /// The caller has claimed it.
    Message(Box<Message>),
    /// One was delivered too often and has become a dead letter; try again.
    DeadLetter,
    /// There was none.
    Empty(QueueScan),
}

/// A search for available messages.
#[derive(Clone, Copy)]
pub(super) struct QueueScan {
    pub(super) revision: Revision,
    /// The time of the next scan from the start, unless this was one.
    pub(super) rescan_at: Option<Instant>,
}

/// A message that no consumer has.
struct AvailableMessage {
    id: MessageId,
    /// How often it was delivered.
    attempts: u32,
    /// The key of its state, ready or in flight.
    entry: KeyValue,
    was_ready: bool,
}

/// Claims messages of a queue.
pub(super) struct MessageClaims<'a> {
    pub(super) keyspace: &'a Keyspace,
    pub(super) options: &'a QueueOptions,
}

impl MessageClaims<'_> {
    /// Claims one of the oldest messages; the oldest, unless other consumers want it too.
    #[boxed]
    pub(super) async fn claim(&self) -> Result<ClaimOutcome, CoordinationError> {
        let mut backoff = Backoff::new(CLAIM_BACKOFF_MS.start, CLAIM_BACKOFF_MS.end);
        let mut candidates = 1;
        loop {
            match self.try_claim(candidates).await? {
                Some(outcome) => return Ok(outcome),
                None => runtime::sleep(backoff.pause()).await,
            }
            candidates = (candidates * 2).min(CANDIDATES_MAX);
        }
    }

    /// Claims one of the oldest messages; `None` when another consumer was quicker.
    async fn try_claim(
        &self,
        candidates: usize,
    ) -> Result<Option<ClaimOutcome>, CoordinationError> {
        let Some((mut available, scan)) = self.available(candidates).await? else {
            return Ok(None);
        };
        if available.is_empty() {
            return Ok(Some(ClaimOutcome::Empty(scan)));
        }
        let chosen = runtime::random_u64() as usize % available.len().min(candidates);
        let chosen = available.swap_remove(chosen);
        match chosen.attempts >= self.options.attempts_max {
            true => self.make_dead_letter(&chosen).await,
            false => self.take(&chosen, scan.revision).await,
        }
    }

    /// The oldest messages that no consumer has: first those whose time is over. `None` when they
    /// cannot be read at one revision.
    async fn available(
        &self,
        candidates: usize,
    ) -> Result<Option<(Vec<AvailableMessage>, QueueScan)>, CoordinationError> {
        let (heads, mark) = (&self.keyspace.coordinator.queue_heads, self.keyspace.revival_mark());
        let mut known = heads.get(&mark);
        let (head, page, revival) = loop {
            let head = known.unwrap_or_else(QueueHead::start);
            let mut range = self.keyspace.messages_from(keys::IN_FLIGHT, head.in_flight);
            range.end = Some(mark.successor());
            let mut page = self
                .keyspace
                .scan(ScanRequest { limit: SCAN_RESULTS_MAX, ..ScanRequest::new(range) })
                .await?;
            let revival =
                page.entries.pop_if(|last| last.key == mark).map(|mark| mark.mod_revision);
            if known.is_none() || revival == head.revival {
                break (head, page, revival);
            }
            known = None;
        };
        let revision = page.revision;
        let mut available: Vec<_> =
            page.entries.into_iter().filter_map(|entry| self.delivered(entry)).collect();
        let oldest = available.first().map(|message| message.id);
        let reads =
            try_join(self.claimed(oldest, revision), self.ready(head.ready, candidates, revision));
        let (Some(claimed), Some(ready)) = reads.await? else { return Ok(None) };

        let next = ready.first().map_or(MessageId::new(revision), |message| message.id);
        let in_flight = oldest.map_or(next, |oldest| oldest.min(next));
        heads.set(mark, QueueHead { in_flight, ready: next, revival, ..head });

        let has_room = available.len() < QUEUE_IN_FLIGHT_MAX;
        available.retain(|message| !claimed.contains(&message.id));
        if has_room {
            available.extend(ready);
        }
        Ok(Some((available, QueueScan { revision, rescan_at: known.map(|head| head.expires) })))
    }

    /// Returns the ids of the claimed messages, given the oldest message in flight.
    async fn claimed(
        &self,
        oldest: Option<MessageId>,
        revision: Revision,
    ) -> Result<Option<BTreeSet<MessageId>>, CoordinationError> {
        let Some(oldest) = oldest else { return Ok(Some(BTreeSet::new())) };
        let request = ScanRequest {
            limit: SCAN_RESULTS_MAX,
            consistency: Consistency::AtRevision(revision),
            ..ScanRequest::new(self.keyspace.messages_from(keys::CLAIM, oldest))
        };
        let id = |entry: &KeyValue| self.keyspace.message_of(&entry.key);
        let page = readable(self.keyspace.store().scan(request).await)?;
        Ok(page.map(|page| page.entries.iter().filter_map(id).collect()))
    }

    /// The message of a key, if it is one in flight.
    fn delivered(&self, entry: KeyValue) -> Option<AvailableMessage> {
        let in_flight = self.keyspace.range(&[keys::IN_FLIGHT]).contains(entry.key.as_bytes());
        let id = self.keyspace.message_of(&entry.key).filter(|_| in_flight)?;
        Some(AvailableMessage {
            id,
            attempts: keys::number_of(&entry.value),
            entry,
            was_ready: false,
        })
    }

    async fn ready(
        &self,
        first: MessageId,
        limit: usize,
        revision: Revision,
    ) -> Result<Option<Vec<AvailableMessage>>, CoordinationError> {
        let request = ScanRequest {
            limit: u32::try_from(limit).unwrap_or(SCAN_RESULTS_MAX),
            consistency: Consistency::AtRevision(revision),
            ..ScanRequest::new(self.keyspace.messages_from(keys::READY, first))
        };
        let Some(page) = readable(self.keyspace.store().scan(request).await)? else {
            return Ok(None);
        };
        let message = |entry: KeyValue| {
            let id = self.keyspace.message_of(&entry.key)?;
            Some(AvailableMessage { id, attempts: 0, entry, was_ready: true })
        };
        Ok(Some(page.entries.into_iter().filter_map(message).collect()))
    }

    /// Claims a message, if it is still as it was read.
    async fn take(
        &self,
        available: &AvailableMessage,
        revision: Revision,
    ) -> Result<Option<ClaimOutcome>, CoordinationError> {
        let body = ReadRequest {
            keys: vec![self.keyspace.message_key(keys::BODY, available.id)],
            consistency: Consistency::AtRevision(revision),
        };
        let Some(mut reply) = readable(self.keyspace.store().read(body).await)? else {
            return Ok(None);
        };
        let Some(body) = reply.values.pop().flatten() else {
            let detail = format!("message {} of a queue has no body", available.id);
            return Err(ReadError::Corrupt(detail).into());
        };
        let receipt = Value::try_from(format!("{:016x}", runtime::random_u64()).as_str());
        let receipt = receipt.map_err(aspen_core::InvalidRequest::from)?;
        let attempt = available.attempts + 1;
        let claim = Operation::PutTtl {
            key: self.keyspace.message_key(keys::CLAIM, available.id),
            value: receipt.clone(),
            ttl_ms: milliseconds(self.options.visibility),
        };
        let taken = self
            .if_unchanged(available)
            .set(self.keyspace.message_key(keys::IN_FLIGHT, available.id), keys::number(attempt)?)
            .then([claim]);
        let taken = match available.was_ready {
            true => taken.delete(available.entry.key.clone()),
            false => taken,
        };
        let taken = committed(taken.execute(&**self.keyspace.store()).await)?;
        let message = || {
            Message::new(self.keyspace.clone(), available.id, body.value.clone(), attempt, receipt)
        };
        Ok(taken.then(message).map(Box::new).map(ClaimOutcome::Message))
    }

    /// Makes a message a dead letter, if it is still as it was read. Its body stays where it is.
    async fn make_dead_letter(
        &self,
        message: &AvailableMessage,
    ) -> Result<Option<ClaimOutcome>, CoordinationError> {
        let moved = self.if_unchanged(message).delete(message.entry.key.clone()).set(
            self.keyspace.message_key(keys::DEAD, message.id),
            keys::number(message.attempts)?,
        );
        let moved = committed(moved.execute(&**self.keyspace.store()).await)?;
        Ok(moved.then_some(ClaimOutcome::DeadLetter))
    }

    /// A transaction that commits only if nobody has taken the message since it was read.
    fn if_unchanged(&self, message: &AvailableMessage) -> TransactionBuilder {
        TransactionBuilder::new()
            .read(message.entry.key.clone(), message.entry.mod_revision)
            .read(self.keyspace.message_key(keys::CLAIM, message.id), Revision::ZERO)
    }
}

/// What was read; `None` when the revision is compacted, or still unknown to a replica that lags,
/// so that the search must begin again.
fn readable<T>(read: Result<T, ReadError>) -> Result<Option<T>, CoordinationError> {
    match read {
        Ok(found) => Ok(Some(found)),
        Err(ReadError::Compacted { .. } | ReadError::FutureRevision { .. }) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Whether a transaction has committed; false when something that it had read has changed.
fn committed<T>(written: Result<T, WriteError>) -> Result<bool, CoordinationError> {
    match written {
        Ok(_) => Ok(true),
        Err(error) => match error.failure {
            WriteFailure::Rejected(Rejection::Conflict(_)) => Ok(false),
            _ => Err(error.into()),
        },
    }
}
