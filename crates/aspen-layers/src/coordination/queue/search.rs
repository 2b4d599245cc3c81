//! The search for messages that no consumer has.

use std::collections::BTreeSet;

use aspen_core::runtime::{self, Instant};
use aspen_core::{
    Consistency, GatherRequest, GatherScan, Gathered, KeyRange, KeyValue, Pointer, ReadError,
    Revision, SCAN_RESULTS_MAX, ScanRequest, Targets,
};
use futures_util::future::try_join4;
use parking_lot::Mutex;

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
    /// What came with the search, such as the first bodies.
    pub(super) gathered: Gathered,
}

/// The pages that came with a search's first request, and their revision.
pub(super) struct SearchPages {
    pub(super) revision: Revision,
    gathered: Mutex<Gathered>,
}

impl From<Revision> for SearchPages {
    fn from(revision: Revision) -> Self {
        Self { revision, gathered: Mutex::default() }
    }
}

impl Queue {
    /// Finds the oldest messages, starting with those that have timed out. Returns `None` if the
    /// search must be repeated.
    pub(super) async fn search(
        &self,
        candidates: u32,
    ) -> Result<Option<QueueScan>, CoordinationError> {
        let keyspace = &self.keyspace;
        let (head, entries, pages) = self.in_flight(candidates).await?;
        let (revision, [ready, batched, due]) = (pages.revision, self.waiting(&head, candidates));
        let in_flight: Vec<_> =
            entries.into_iter().filter_map(|entry| keyspace.stored_message(entry)).collect();
        let oldest = in_flight.first().and_then(StoredMessage::id);
        let is_full = in_flight.len() >= QUEUE_IN_FLIGHT_MAX;
        let reads = try_join4(
            self.unclaimed(in_flight, head.in_flight, &pages),
            self.messages(ready.range, ready.limit, &pages),
            self.messages(batched.range, batched.limit, &pages),
            self.messages(due.range, due.limit, &pages),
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
        let (rescan_at, gathered) = (head.expires, pages.gathered.into_inner());
        Ok(Some(QueueScan { revision, available, delayed, is_full, rescan_at, gathered }))
    }

    /// Returns the scans for ready, batched and delayed messages, with the bodies of the first two.
    fn waiting(&self, head: &QueueHead, candidates: u32) -> [GatherScan; 3] {
        let keyspace = &self.keyspace;
        let with_bodies = |range, kind| {
            let after_bytes = u32::try_from(keyspace.prefix_len() + 1).unwrap_or(u32::MAX);
            let pointer = Pointer::InKey { after_bytes, after_elements: 0 };
            let targets =
                Targets { prefix: keyspace.range(&[kind]).start, pointer, limit: candidates };
            GatherScan { targets: Some(targets), ..GatherScan::new(range, candidates) }
        };
        [
            with_bodies(keyspace.messages_from(keys::READY, head.ready), keys::BODY),
            with_bodies(keyspace.batched_from(head.batched), keys::SCHEDULED_BODY),
            GatherScan::new(keyspace.due_after(head.due_after_ms), candidates.max(LOOKAHEAD)),
        ]
    }

    /// Reads the messages in flight, and in the same request what the search needs next.
    async fn gather(
        &self,
        in_flight: KeyRange,
        head: &QueueHead,
        candidates: u32,
    ) -> Result<(Vec<KeyValue>, SearchPages), CoordinationError> {
        let (keyspace, first) = (&self.keyspace, GatherScan::new(in_flight, SCAN_RESULTS_MAX));
        let claims = keyspace.messages_from(keys::CLAIM, head.in_flight);
        let mut scans = vec![first.clone(), GatherScan::new(claims, SCAN_RESULTS_MAX)];
        scans.extend(self.waiting(head, candidates));
        let request = GatherRequest { within: keyspace.range(&[]), keys: Vec::new(), scans };
        if let Some(reply) = keyspace.retry(|| keyspace.store().gather(&request, None)).await? {
            let mut pages = SearchPages::from(reply.revision);
            pages.gathered.get_mut().add(request.scans, reply);
            let page = pages.gathered.get_mut().take_page(&first.at(pages.revision));
            if let Some(page) = page.filter(|page| page.cursor.is_none()) {
                return Ok((page.entries, pages));
            }
        }
        let page =
            keyspace.scan(ScanRequest { limit: first.limit, ..ScanRequest::new(first.range) });
        page.await.map(|page| (page.entries, page.revision.into()))
    }

    /// Reads the messages in flight, and returns them with a head that is still valid.
    async fn in_flight(
        &self,
        candidates: u32,
    ) -> Result<(QueueHead, Vec<KeyValue>, SearchPages), CoordinationError> {
        let mark = self.keyspace.revival_mark();
        let mut known = self.local().head.lock().filter(|head| runtime::now() < head.expires);
        loop {
            let head = known.unwrap_or_else(QueueHead::start);
            let mut range = self.keyspace.messages_from(keys::IN_FLIGHT, head.in_flight);
            range.end = Some(mark.successor());
            let (mut entries, pages) = self.gather(range, &head, candidates).await?;
            let revival = entries.pop_if(|last| last.key == mark).map(|mark| mark.mod_revision);
            if known.is_none() || revival == head.revival {
                return Ok((QueueHead { revival, ..head }, entries, pages));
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

    /// Keeps the messages that have timed out or were given back. None is older than `oldest`.
    pub(super) async fn unclaimed(
        &self,
        mut in_flight: Vec<StoredMessage>,
        oldest: MessageId,
        pages: &SearchPages,
    ) -> Result<Vec<StoredMessage>, ReadError> {
        if !in_flight.is_empty() {
            let claims = self.keyspace.messages_from(keys::CLAIM, oldest);
            let claims = self.messages(claims, SCAN_RESULTS_MAX, pages).await?;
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
        pages: &SearchPages,
    ) -> Result<Vec<StoredMessage>, ReadError> {
        let (mut messages, consistency) = (Vec::new(), Consistency::AtRevision(pages.revision));
        while limit > 0 {
            let request = ScanRequest {
                limit: limit.min(SCAN_RESULTS_MAX),
                consistency,
                ..ScanRequest::new(range.clone())
            };
            let gathered = pages.gathered.lock().take_page(&request);
            let page = match gathered {
                Some(page) => page,
                None => self.keyspace.store().scan(request).await?,
            };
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
