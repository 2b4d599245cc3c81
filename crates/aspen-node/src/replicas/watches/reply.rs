//! Builder of the answer to a poll.

use std::collections::BTreeMap;

use aspen_core::{
    WatchError, WatchEvent, WatchId, WatchPosition, WatchProgress, WatchReply, WatchSet,
    WatchedEvent,
};

/// When an answer has collected this many bytes it is sent; the rest comes with the next poll.
pub(super) const REPLY_BYTES: usize = 1024 * 1024;

/// When an answer has looked at this many changes it is sent.
pub(super) const REPLY_VISITS: usize = 4096;

/// What an event or a position counts besides its keys and values, so that many small ones cannot
/// outgrow a message.
const ITEM_BYTES: usize = 64;

/// The parts of an answer.
#[derive(Default)]
pub(super) struct ReplyBuilder {
    sets: BTreeMap<WatchSet, u32>,
    events: Vec<WatchedEvent>,
    unsynced: Vec<WatchProgress>,
    ended: Vec<(WatchId, WatchError)>,
    bytes: usize,
}

impl ReplyBuilder {
    /// Whether there is nothing to send.
    pub(super) fn is_empty(&self) -> bool {
        self.events.is_empty() && self.unsynced.is_empty() && self.ended.is_empty()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// How many more bytes fit.
    pub(super) fn room_bytes(&self) -> usize {
        REPLY_BYTES.saturating_sub(self.bytes)
    }

    /// Adds an event for some watches.
    pub(super) fn add_event(&mut self, watches: Vec<WatchId>, event: WatchEvent) {
        let sets = self.sets.len() as u32;
        let set = *self.sets.entry(WatchSet(watches)).or_insert_with_key(|set| {
            self.bytes += size_of_val(&set.0[..]);
            sets
        });
        self.bytes += ITEM_BYTES + event.len_bytes();
        self.events.push(WatchedEvent { set, event });
    }

    /// Reports the position of an unsynced watch; `joins` when it is synced from there on.
    pub(super) fn progress(&mut self, id: WatchId, position: WatchPosition, joins: bool) {
        self.bytes += ITEM_BYTES + position.len_bytes();
        self.unsynced.push(WatchProgress { id, position, joins });
    }

    /// Ends a watch.
    pub(super) fn end(&mut self, id: WatchId, error: WatchError) {
        self.ended.push((id, error));
    }

    /// The answer.
    pub(super) fn finish(self, through: WatchPosition) -> WatchReply {
        let mut sets = vec![WatchSet::default(); self.sets.len()];
        for (set, place) in self.sets {
            sets[place as usize] = set;
        }
        let Self { events, unsynced, ended, .. } = self;
        WatchReply { sets, events, alone: unsynced, through, ended }
    }
}
