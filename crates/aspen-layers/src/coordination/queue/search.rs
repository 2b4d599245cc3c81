//! The search for messages that no consumer has.

use std::collections::BTreeSet;

use aspen_core::runtime::{self, Instant};
use aspen_core::{
    Consistency, KeyRange, ReadError, Revision, SCAN_RESULTS_MAX, ScanPage, ScanRequest,
};
use futures_util::future::try_join4;

use super::head::QueueHead;
use super::stored::{StoredMessage, in_delivery_order};
use super::{MessageId, QUEUE_IN_FLIGHT_MAX, Queue, keys};
use crate::coordination::CoordinationError;

/// How many delayed messages a search reads, so that an idle consumer rarely has to read again.
pub(super) const LOOKAHEAD: u32 = 16;

/// How far in the past a search looks for new due times. They result from slow commits and from
/// clocks that are behind. The next scan from the start finds older ones.
const DUE_SLACK_MS: u64 = 5_000;

/// The front of a queue at one revision.
pub(super) struct QueueScan {
    pub(super) revision: Revision,
    /// In the order of delivery.
    pub(super) available: Vec<StoredMessage>,
    /// The first messages that are not due yet.
    pub(super) delayed: Vec<StoredMessage>,
    /// Whether `QUEUE_IN_FLIGHT_MAX` is reached.
    pub(super) is_full: bool,
    /// The time of the next scan from the start.
    pub(super) rescan_at: Instant,
}

impl Queue {
    /// Finds the oldest messages, starting with those that have timed out. Returns `None` if the
    /// search must be repeated.
    pub(super) async fn search(
        &self,
        candidates: u32,
    ) -> Result<Option<QueueScan>, CoordinationError> {
        let keyspace = &self.keyspace;
        let (head, ScanPage { entries, revision, .. }) = self.in_flight().await?;
        let in_flight: Vec<_> =
            entries.into_iter().filter_map(|entry| keyspace.stored_message(entry)).collect();
        let oldest = in_flight.first().and_then(StoredMessage::id);
        let is_full = in_flight.len() >= QUEUE_IN_FLIGHT_MAX;
        let reads = try_join4(
            self.unclaimed(in_flight, revision),
            self.messages(keyspace.messages_from(keys::READY, head.ready), candidates, revision),
            self.messages(keyspace.batched_from(head.batched), candidates, revision),
            self.messages(
                keyspace.due_after(head.due_after_ms),
                candidates.max(LOOKAHEAD),
                revision,
            ),
        );
        let Some((mut available, ready, batched, mut due)) = readable(reads.await)? else {
            return Ok(None);
        };

        let first =
            |messages: &[StoredMessage]| messages.first().map_or(revision, |first| first.revision);
        let (next, now_ms) = (MessageId::new(first(&ready)), keyspace.now_ms());
        let before_first_due =
            due.first().map_or(u64::MAX, |first| first.due_ms().saturating_sub(1));
        *self.local().head.lock() = Some(QueueHead {
            in_flight: oldest.map_or(next, |oldest| oldest.min(next)),
            ready: next,
            batched: first(&batched),
            due_after_ms: before_first_due.min(now_ms.saturating_sub(DUE_SLACK_MS)),
            ..head
        });

        let delayed = due.split_off(due.partition_point(|message| message.due_ms() <= now_ms));
        if !is_full {
            available.extend(in_delivery_order(ready, batched, due));
            let is_sharded = keyspace.store().shards().is_some();
            if available.is_empty() && is_sharded && self.has_ready_from(next).await? {
                return Ok(None);
            }
        }
        Ok(Some(QueueScan { revision, available, delayed, is_full, rescan_at: head.expires }))
    }

    /// Reads the messages in flight, and returns them with a head that is still valid.
    async fn in_flight(&self) -> Result<(QueueHead, ScanPage), CoordinationError> {
        let mark = self.keyspace.revival_mark();
        let mut known = self.local().head.lock().filter(|head| runtime::now() < head.expires);
        loop {
            let head = known.unwrap_or_else(QueueHead::start);
            let mut range = self.keyspace.messages_from(keys::IN_FLIGHT, head.in_flight);
            range.end = Some(mark.successor());
            let request = ScanRequest { limit: SCAN_RESULTS_MAX, ..ScanRequest::new(range) };
            let mut page = self.keyspace.scan(request).await?;
            let revival =
                page.entries.pop_if(|last| last.key == mark).map(|mark| mark.mod_revision);
            if known.is_none() || revival == head.revival {
                return Ok((QueueHead { revival, ..head }, page));
            }
            known = None;
        }
    }

    /// A cross-shard send is acknowledged before the queue's shard has applied it. Unlike a read at
    /// a revision, this read waits for its lock.
    async fn has_ready_from(&self, first: MessageId) -> Result<bool, CoordinationError> {
        let (entry, _) =
            self.keyspace.first(self.keyspace.messages_from(keys::READY, first)).await?;
        Ok(entry.is_some_and(|entry| self.keyspace.message_of(&entry.key).is_some()))
    }

    /// Keeps the messages that have timed out or were given back.
    pub(super) async fn unclaimed(
        &self,
        mut in_flight: Vec<StoredMessage>,
        revision: Revision,
    ) -> Result<Vec<StoredMessage>, ReadError> {
        if let Some(oldest) = in_flight.first().and_then(StoredMessage::id) {
            let claims = self.keyspace.messages_from(keys::CLAIM, oldest);
            let claims = self.messages(claims, SCAN_RESULTS_MAX, revision).await?;
            let claimed: BTreeSet<_> = claims.iter().map(|claim| claim.revision).collect();
            in_flight.retain(|message| !claimed.contains(&message.revision));
        }
        Ok(in_flight)
    }

    /// Reads the first `limit` messages of a range.
    pub(super) async fn messages(
        &self,
        mut range: KeyRange,
        mut limit: u32,
        revision: Revision,
    ) -> Result<Vec<StoredMessage>, ReadError> {
        let (mut messages, consistency) = (Vec::new(), Consistency::AtRevision(revision));
        while limit > 0 {
            let request = ScanRequest {
                limit: limit.min(SCAN_RESULTS_MAX),
                consistency,
                ..ScanRequest::new(range.clone())
            };
            let page = self.keyspace.store().scan(request).await?;
            let next = page
                .entries
                .last()
                .filter(|_| page.cursor.is_some())
                .map(|last| last.key.successor());
            limit = limit.saturating_sub(page.entries.len() as u32);
            messages.extend(
                page.entries.into_iter().filter_map(|entry| self.keyspace.stored_message(entry)),
            );
            let Some(next) = next else { break };
            range.start = next;
        }
        Ok(messages)
    }
}

/// What was read; `None` when the revision is compacted, or still unknown to a replica that lags,
/// so that the search must begin again.
pub(super) fn readable<T>(read: Result<T, ReadError>) -> Result<Option<T>, CoordinationError> {
    match read {
        Ok(found) => Ok(Some(found)),
        Err(ReadError::Compacted { .. } | ReadError::FutureRevision { .. }) => Ok(None),
        Err(error) => Err(error.into()),
    }
}
