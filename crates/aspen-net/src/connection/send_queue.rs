//! The order in which large messages share a connection.
//!
//! By itself, QUIC sends all streams at once. On a slow link they would fill the peer's window,
//! which blocks heartbeats, and a short append would arrive long before the one that it follows.
//! So the messages of one group are sent in order, and groups get equal shares of the bandwidth
//! (self-clocked fair queueing, expressed as stream priorities).

use std::collections::BTreeMap;
use std::time::Duration;

use aspen_core::GroupId;
use aspen_core::runtime::{self, Instant};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

/// The longest message that may bypass the queue: enough for a few dozen small writes.
pub(crate) const SMALL_BYTES_MAX: usize = 16 * 1024;

/// How many bytes of large and of small messages may be unacknowledged. Together they leave room in
/// the peer's window of 16 MiB, which it reopens in steps of an eighth.
const LARGE_ROOM_BYTES: usize = 12 * 1024 * 1024;
const SMALL_ROOM_BYTES: usize = 1024 * 1024;

/// A message takes no more room than the library's window for one stream.
const STREAM_WINDOW_BYTES: usize = 1_250_000;

/// A small message may overtake this many bytes of its group: the peer waits for those.
const OVERTAKEN_BYTES_MAX: usize = 128 * 1024;

/// Once a message has been queued for this long, small ones no longer overtake it.
const OVERTAKEN_TIME_MAX: Duration = Duration::from_millis(100);

/// The messages for one connection that the peer has not yet acknowledged.
pub(crate) struct SendQueue {
    large_room: Semaphore,
    small_room: Semaphore,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The highest rank that was delivered, in KiB since the queue was empty.
    delivered: i32,
    /// A client's messages belong to no group.
    groups: BTreeMap<Option<GroupId>, Backlog>,
    queued_at: BTreeMap<u64, Instant>,
    next: u64,
}

#[derive(Default)]
struct Backlog {
    last_rank: i32,
    bytes: usize,
    large: usize,
}

/// A message's place in the queue, until it is dropped.
pub(crate) struct Place<'a> {
    queue: &'a SendQueue,
    group: Option<GroupId>,
    number: u64,
    bytes: usize,
    rank: i32,
    room: &'a Semaphore,
}

impl Default for SendQueue {
    fn default() -> Self {
        Self {
            large_room: Semaphore::new(LARGE_ROOM_BYTES),
            small_room: Semaphore::new(SMALL_ROOM_BYTES),
            state: Mutex::default(),
        }
    }
}

impl SendQueue {
    /// Returns whether a group's small message may bypass the queue.
    pub(crate) fn may_overtake(&self, group: GroupId) -> bool {
        let state = self.state.lock();
        state
            .queued_at
            .values()
            .next()
            .is_none_or(|oldest| runtime::elapsed(*oldest) < OVERTAKEN_TIME_MAX)
            && state.groups.get(&Some(group)).is_none_or(|own| own.bytes <= OVERTAKEN_BYTES_MAX)
    }

    pub(crate) fn enter(&self, group: Option<GroupId>, bytes: usize) -> Place<'_> {
        let state = &mut *self.state.lock();
        state.next += 1;
        state.queued_at.insert(state.next, runtime::now());
        let backlog = state.groups.entry(group).or_default();
        let kib = i32::try_from(bytes / 1024 + 1).unwrap_or(i32::MAX);
        backlog.last_rank = backlog.last_rank.max(state.delivered).saturating_add(kib);
        backlog.bytes += bytes;
        backlog.large += usize::from(bytes > SMALL_BYTES_MAX);
        let room = if backlog.large > 0 { &self.large_room } else { &self.small_room };
        Place { queue: self, group, number: state.next, bytes, rank: backlog.last_rank, room }
    }
}

impl<'a> Place<'a> {
    /// Returns the stream's priority, which is below that of streams outside the queue.
    pub(crate) fn priority(&self) -> i32 {
        -self.rank
    }

    /// Waits until the message may be written.
    pub(crate) async fn room(&self) -> Option<SemaphorePermit<'a>> {
        self.room.acquire_many(self.bytes.min(STREAM_WINDOW_BYTES) as u32).await.ok()
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let state = &mut *self.queue.state.lock();
        state.queued_at.remove(&self.number);
        state.delivered =
            if state.queued_at.is_empty() { 0 } else { state.delivered.max(self.rank) };
        let Some(backlog) = state.groups.get_mut(&self.group) else { return };
        backlog.bytes -= self.bytes;
        backlog.large -= usize::from(self.bytes > SMALL_BYTES_MAX);
        if backlog.bytes == 0 {
            state.groups.remove(&self.group);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    const BUSY: GroupId = GroupId::ETCD;
    const OTHER: GroupId = GroupId::META;

    #[tokio::test(start_paused = true)]
    async fn a_group_keeps_its_order_and_neither_blocks_nor_starves() {
        let queue = SendQueue::default();
        let (large, after) = (queue.enter(Some(BUSY), 1 << 20), queue.enter(Some(BUSY), 10));
        assert!(after.priority() < large.priority() && large.priority() < 0);
        assert!(queue.may_overtake(OTHER) && !queue.may_overtake(BUSY));
        runtime::sleep(OVERTAKEN_TIME_MAX).await;
        assert!(!queue.may_overtake(OTHER));
        let others = (0..2_000).map(|_| queue.enter(Some(OTHER), 1_000).priority());
        assert_eq!(others.filter(|other| *other > large.priority()).count(), 1_024);
        drop((large, after));
        assert!(queue.may_overtake(BUSY));
    }

    #[tokio::test]
    async fn large_messages_leave_room_for_the_small_ones_of_other_groups() {
        let queue = SendQueue::default();
        let places: Vec<_> = (0..16).map(|_| queue.enter(Some(BUSY), 1 << 20)).collect();
        let sent: Vec<_> = places.iter().filter_map(|place| place.room().now_or_never()).collect();
        assert_eq!(sent.len(), 12);
        assert!(queue.enter(Some(BUSY), 10).room().now_or_never().is_none());
        assert!(queue.enter(Some(OTHER), 10).room().now_or_never().is_some());
    }
}
