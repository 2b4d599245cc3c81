//! Log of a feed: the changes that some of its readers have not taken yet.
//!
//! ```text
//! start ≤ floor ≤ received     floor: everything up to here was dropped, or taken by all readers
//!         (floor, received]    is in the slots, each with the changes of one answer
//! ```
//!
//! A reader's position is between two slots. Each slot counts the readers that take it next, so
//! that one without readers can be freed, and one that only slow readers still need can be dropped.

use std::collections::VecDeque;

use aspen_core::{Revision, WatchBatch, WatchError, WatchEvent, WatchUpdate, runtime};

use super::cursor::{FeedCursor, TakeResult};

/// How much a feed keeps for its readers besides the last answer, in bytes of keys and values and
/// [`EVENT_OVERHEAD_BYTES`] for each event. Readers that are further behind are told that they lag,
/// and get the rest from history. More tolerates longer pauses of readers; less saves memory when
/// many feeds have slow ones.
pub(super) const LOG_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The approximate memory of an event besides its key and value.
pub(super) const EVENT_OVERHEAD_BYTES: usize = 256;

/// The changes of one answer.
#[derive(Debug)]
struct Slot {
    batch: WatchBatch,
    bytes: usize,
    /// The last revision in it.
    last: Revision,
    /// How many readers take it next.
    readers: usize,
}

/// The changes of one feed.
#[derive(Debug, Default)]
pub(super) struct FeedLog {
    slots: VecDeque<Slot>,
    /// The number of the first slot.
    first: u64,
    bytes: usize,
    /// Events of a revision whose other events have not arrived yet.
    partial: Vec<WatchEvent>,
    /// The revision after which the feed starts; `None` until a node has answered which is current.
    start: Option<Revision>,
    floor: Option<Revision>,
    received: Option<Revision>,
    /// Whether it receives changes as they happen, and not from history.
    is_live: bool,
    /// The readers whose next slot has not been dropped.
    readers: usize,
    /// Those of them that have taken every slot.
    at_end: usize,
    /// All its readers were too slow: it takes no more events.
    is_retired: bool,
    end: Option<WatchError>,
}

/// The effect on a log of having received everything up to a revision.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Completed {
    /// How many readers have something new to take.
    pub(super) woken: usize,
    /// Some events of a revision wait for the others.
    pub(super) is_unfinished: bool,
    /// All readers were too slow; the feed ends at this revision.
    pub(super) is_retired: bool,
}

impl FeedLog {
    /// The log of a feed that starts after a revision, or with `None` at the current one.
    pub(super) fn new(after: Option<Revision>) -> Self {
        Self { start: after, floor: after, received: after, ..Self::default() }
    }

    /// The revision after which the feed starts, or the error that ended it; `None` while neither
    /// is known.
    pub(super) fn start(&self) -> Option<Result<Revision, WatchError>> {
        match (&self.end, self.start) {
            (Some(error), _) => Some(Err(error.clone())),
            (None, start) => start.map(Ok),
        }
    }

    /// Prepares the feed for another session, which continues after the returned revision. Events
    /// of a partly received revision are dropped, and come again.
    pub(super) fn rewind(&mut self) -> Option<Revision> {
        self.partial.clear();
        self.is_live = false;
        self.received
    }

    /// Sets whether the feed receives changes as they happen.
    pub(super) fn set_live(&mut self, is_live: bool) {
        self.is_live = is_live;
    }

    pub(super) fn is_live(&self) -> bool {
        self.is_live
    }

    pub(super) fn has_readers(&self) -> bool {
        self.readers > 0
    }

    /// Notes that there is nothing more for this feed up to a revision.
    pub(super) fn advance(&mut self, revision: Revision) {
        if !self.is_closed() && self.received.is_some() && self.partial.is_empty() {
            self.received = self.received.max(Some(revision));
        }
    }

    /// Whether it takes no more events.
    fn is_closed(&self) -> bool {
        self.is_retired || self.end.is_some()
    }

    /// Adds an event. Events come in the order of revisions.
    pub(super) fn push(&mut self, event: WatchEvent) {
        if !self.is_closed() {
            self.partial.push(event);
        }
    }

    /// The revision of which some events have been received, and others may be missing.
    pub(super) fn unfinished(&self) -> Option<Revision> {
        self.partial.last().map(WatchEvent::revision)
    }

    /// Notes that everything up to a revision has been received, which readers can take from then
    /// on.
    pub(super) fn complete(&mut self, revision: Revision, wants_progress: bool) -> Completed {
        if self.is_closed() {
            return Completed::default();
        }
        let whole = self.partial.partition_point(|event| event.revision() <= revision);
        let rest = self.partial.split_off(whole);
        let whole = std::mem::replace(&mut self.partial, rest);
        if !whole.is_empty() && !self.make_room() {
            self.is_retired = true;
            self.partial.clear();
            return Completed { woken: self.readers, is_retired: true, is_unfinished: false };
        }
        let before = whole.first().map(|event| event.revision().get().saturating_sub(1));
        self.begin(before.map_or(revision, Revision::new));
        let has_advanced = self.received < Some(revision);
        self.received = self.received.max(Some(revision));
        let woken =
            if !whole.is_empty() || (has_advanced && wants_progress) { self.at_end } else { 0 };
        self.append(whole);
        Completed { woken, is_unfinished: !self.partial.is_empty(), is_retired: false }
    }

    /// Sets where the feed starts, unless that is known.
    fn begin(&mut self, after: Revision) {
        if self.start.is_none() {
            (self.start, self.floor, self.received) = (Some(after), Some(after), Some(after));
        }
    }

    /// Drops the slots that only the slowest readers still need until there is room. Returns
    /// whether there is: there is none when all readers are equally slow.
    fn make_room(&mut self) -> bool {
        while self.bytes >= runtime::limit("LOG_BYTES_MAX", LOG_BYTES_MAX, 2_000) {
            if self.slots.front().is_none_or(|slot| slot.readers == self.readers) {
                return false;
            }
            self.drop_first();
        }
        true
    }

    fn append(&mut self, events: Vec<WatchEvent>) {
        let Some(last) = events.last().map(WatchEvent::revision) else { return };
        let size = |event: &WatchEvent| event.len_bytes() + EVENT_OVERHEAD_BYTES;
        let bytes = events.iter().map(size).sum();
        let readers = std::mem::take(&mut self.at_end);
        self.slots.push_back(Slot { batch: batch_of(events), bytes, last, readers });
        self.bytes += bytes;
        self.free_taken();
    }

    fn drop_first(&mut self) {
        let Some(slot) = self.slots.pop_front() else { return };
        self.first += 1;
        self.bytes -= slot.bytes;
        self.readers -= slot.readers;
        self.floor = Some(slot.last);
    }

    /// Frees the slots that all readers have taken.
    fn free_taken(&mut self) {
        while self.slots.front().is_some_and(|slot| slot.readers == 0) {
            self.drop_first();
        }
    }

    /// Ends the feed; readers can still take what it holds.
    pub(super) fn end(&mut self, error: WatchError) {
        self.end.get_or_insert(error);
    }

    /// Adds a reader if the feed has, or will receive, everything that the reader has not taken. A
    /// reader of the present needs a feed whose start is not known yet.
    pub(super) fn attach(&mut self, cursor: &mut FeedCursor) -> bool {
        let fits = match (cursor.taken, self.received) {
            (None, received) => received.is_none(),
            (taken, Some(received)) => {
                self.floor <= taken && (self.is_live || Some(received) >= taken)
            }
            (Some(_), None) => false,
        };
        if self.is_closed() || !fits {
            return false;
        }
        let index = self.slots.partition_point(|slot| Some(slot.last) <= cursor.taken);
        cursor.next = self.first + index as u64;
        self.readers += 1;
        *self.count_at(cursor.next) += 1;
        true
    }

    /// Removes a reader.
    pub(super) fn detach(&mut self, cursor: &FeedCursor) {
        if !self.has_lost(cursor) {
            self.readers -= 1;
            *self.count_at(cursor.next) -= 1;
            self.free_taken();
        }
    }

    /// Whether the slot that the reader takes next was dropped.
    fn has_lost(&self, cursor: &FeedCursor) -> bool {
        cursor.next < self.first
    }

    /// The index of a slot by its number.
    fn slot_index(&self, number: u64) -> usize {
        usize::try_from(number - self.first).unwrap_or(usize::MAX)
    }

    /// The count of the readers that take a slot next, by its number.
    fn count_at(&mut self, number: u64) -> &mut usize {
        let index = self.slot_index(number);
        match self.slots.get_mut(index) {
            Some(slot) => &mut slot.readers,
            None => &mut self.at_end,
        }
    }

    /// The next result for a reader; `None` when it has to wait.
    pub(super) fn take(&mut self, cursor: &mut FeedCursor) -> Option<TakeResult> {
        cursor.taken = cursor.taken.max(self.start);
        loop {
            if self.has_lost(cursor) {
                return Some(TakeResult::Lagging { resume: cursor.resume() });
            }
            let Some(slot) = self.slots.get(self.slot_index(cursor.next)) else {
                return self.take_at_end(cursor);
            };
            let batch = cursor.untaken(&slot.batch);
            cursor.pass(slot.last);
            *self.count_at(cursor.next) -= 1;
            cursor.next += 1;
            *self.count_at(cursor.next) += 1;
            self.free_taken();
            if !batch.is_empty() {
                return Some(TakeResult::Batch(batch));
            }
        }
    }

    fn take_at_end(&mut self, cursor: &mut FeedCursor) -> Option<TakeResult> {
        cursor.taken = cursor.taken.max(self.received);
        if let Some(progress) = cursor.progress() {
            return Some(TakeResult::Batch(progress.into()));
        }
        match &self.end {
            Some(error) if cursor.is_ended_by(error) => Some(TakeResult::Ended(error.clone())),
            Some(_) => Some(TakeResult::Resubscribe),
            None if self.is_retired => Some(TakeResult::Lagging { resume: cursor.resume() }),
            None => None,
        }
    }

    /// Advances a reader that has taken every slot to the last revision received.
    pub(super) fn catch_up(&self, cursor: &mut FeedCursor) {
        cursor.taken = cursor.taken.max(self.start);
        if !self.has_lost(cursor) && self.slot_index(cursor.next) >= self.slots.len() {
            cursor.taken = cursor.taken.max(self.received);
        }
    }
}

/// The updates of some events, one per revision, which share the events' memory.
fn batch_of(events: Vec<WatchEvent>) -> WatchBatch {
    let all = aspen_core::WatchEvents::from(events);
    let mut start = 0;
    let updates = all.chunk_by(|a, b| a.revision() == b.revision()).map(|chunk| {
        let range = start..start + chunk.len();
        start = range.end;
        WatchUpdate::Events { revision: chunk[0].revision(), events: all.slice(range) }
    });
    updates.collect()
}

#[cfg(test)]
mod tests;
