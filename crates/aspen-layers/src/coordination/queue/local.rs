//! The state that a coordinator's consumers of one queue share.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::Key;
use aspen_core::runtime::{self, Instant};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::head::{QueueHead, RESCAN_INTERVAL};

/// The number of queues that a coordinator remembers. Beyond that, it starts over.
const QUEUE_HEADS_MAX: usize = 4_096;

/// A turn that is not renewed ends, so a future that nobody polls cannot block the others for long.
const WATCH_TURN_TTL: Duration = RESCAN_INTERVAL.saturating_add(Duration::from_secs(1));

/// After conflicts, a consumer chooses at random from up to this many of the oldest messages. More
/// conflict less, and mix up the order more.
const CANDIDATES_MAX: u32 = 64;

/// The choice halves whenever this time passes without a conflict.
const CANDIDATES_HALF_LIFE: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(in crate::coordination) struct LocalQueues(Mutex<BTreeMap<Key, Arc<LocalQueue>>>);

impl LocalQueues {
    pub(super) fn get(&self, queue: Key) -> Arc<LocalQueue> {
        let mut queues = self.0.lock();
        if queues.len() >= QUEUE_HEADS_MAX {
            queues.clear();
        }
        queues.entry(queue).or_default().clone()
    }
}

#[derive(Default)]
pub(super) struct LocalQueue {
    pub(super) head: Mutex<Option<QueueHead>>,
    /// How long the watcher leaves a new message to other processes.
    pub(super) hold_off: Mutex<Duration>,
    /// The number of candidates after the last conflict, and its time.
    last_conflict: Mutex<Option<(u32, Instant)>>,
    /// The end of the current turn, which also identifies it.
    turn_ends: Mutex<Option<Instant>>,
    turn_released: Notify,
}

/// The right to watch the queue. The other idle consumers wait for it, and send no requests.
pub(super) struct WatchTurn<'a> {
    queue: &'a LocalQueue,
    ends: Instant,
}

impl LocalQueue {
    /// Returns from how many of the oldest messages a consumer chooses.
    pub(super) fn candidates(&self) -> u32 {
        let Some((candidates, time)) = *self.last_conflict.lock() else { return 1 };
        let halvings = runtime::elapsed(time).div_duration_f32(CANDIDATES_HALF_LIFE) as u32;
        candidates.unbounded_shr(halvings).max(1)
    }

    pub(super) fn note_conflict(&self) {
        let candidates = (2 * self.candidates()).min(CANDIDATES_MAX);
        *self.last_conflict.lock() = Some((candidates, runtime::now()));
    }

    /// Takes the turn, or returns when the current one ends.
    pub(super) fn try_turn(&self) -> Result<WatchTurn<'_>, Instant> {
        let (mut current, now) = (self.turn_ends.lock(), runtime::now());
        match *current {
            Some(ends) if now < ends => Err(ends),
            _ => Ok(WatchTurn { queue: self, ends: *current.insert(now + WATCH_TURN_TTL) }),
        }
    }

    pub(super) async fn turn(&self) -> WatchTurn<'_> {
        loop {
            let left = match self.try_turn() {
                Ok(turn) => return turn,
                Err(ends) => ends.saturating_duration_since(runtime::now()),
            };
            let _ = runtime::timeout(left, self.turn_released.notified()).await;
        }
    }
}

impl WatchTurn<'_> {
    /// Returns false if another consumer has taken over.
    pub(super) fn renew(&mut self) -> bool {
        let mut current = self.queue.turn_ends.lock();
        let is_held = *current == Some(self.ends);
        if is_held {
            self.ends = *current.insert(runtime::now() + WATCH_TURN_TTL);
        }
        is_held
    }
}

impl Drop for WatchTurn<'_> {
    fn drop(&mut self) {
        if self.queue.turn_ends.lock().take_if(|ends| *ends == self.ends).is_some() {
            self.queue.turn_released.notify_one();
        }
    }
}
