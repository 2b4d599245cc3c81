//! Client sessions, by which every write is applied once (Raft dissertation, section 6.3).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::{self, Instant, wait_for};
use aspen_core::{ClientId, SESSION_TTL_MS, SESSION_WINDOW_MAX, SessionStamp};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// A session that has been idle this long is replaced: the group may be about to drop it, and then
/// a retry could not tell whether a write whose answer was lost had been applied.
const SESSION_IDLE_MAX: Duration = Duration::from_millis(SESSION_TTL_MS / 2);

/// The open session of a group.
#[derive(Debug, Default)]
pub(crate) struct GroupSession {
    open: Mutex<Option<Arc<Session>>>,
    /// Held while a session is being opened, so that concurrent first writes open one.
    pub(crate) opening: tokio::sync::Mutex<()>,
}

impl GroupSession {
    /// The group's session, unless it has none or has been idle for too long.
    pub(crate) fn current(&self) -> Option<Arc<Session>> {
        self.open.lock().as_ref().filter(|session| !session.is_idle()).cloned()
    }

    pub(crate) fn set(&self, session: Arc<Session>) {
        *self.open.lock() = Some(session);
    }

    /// Forgets a session that the group has dropped, unless another took its place already.
    pub(crate) fn discard(&self, session: &Session) {
        self.open.lock().take_if(|current| current.client == session.client);
    }
}

/// One client identity with its window of sequence numbers.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) client: ClientId,
    window: Mutex<Window>,
    /// Notified when the lowest outstanding number goes up.
    advanced: Notify,
}

/// `outstanding ⊆ [lowest, next)` and `next - lowest <= SESSION_WINDOW_MAX`.
#[derive(Debug)]
struct Window {
    next: u64,
    outstanding: BTreeSet<u64>,
    used: Instant,
}

impl Window {
    /// The lowest number whose write has not finished.
    fn lowest(&self) -> u64 {
        self.outstanding.first().copied().unwrap_or(self.next)
    }
}

impl Session {
    pub(crate) fn new(client: ClientId) -> Arc<Self> {
        let window = Window { next: 0, outstanding: BTreeSet::new(), used: runtime::now() };
        Arc::new(Self { client, window: Mutex::new(window), advanced: Notify::new() })
    }

    /// Takes the next sequence number; waits while the window is full, which one stuck write among
    /// many quick ones can cause.
    pub(crate) async fn begin(self: &Arc<Self>) -> OutstandingWrite {
        wait_for(&self.advanced, || self.try_begin()).await
    }

    fn try_begin(self: &Arc<Self>) -> Option<OutstandingWrite> {
        let mut window = self.window.lock();
        let sequence = window.next;
        if sequence - window.lowest() >= SESSION_WINDOW_MAX {
            return None;
        }
        window.next += 1;
        window.used = runtime::now();
        debug_assert!(window.outstanding.last().is_none_or(|last| *last < sequence));
        window.outstanding.insert(sequence);
        let settled_below = window.lowest();
        let stamp = SessionStamp { client: self.client, sequence, settled_below };
        Some(OutstandingWrite { session: self.clone(), stamp })
    }

    /// Frees the number of a write that has finished.
    fn finish(&self, sequence: u64) {
        let mut window = self.window.lock();
        let lowest = window.lowest();
        debug_assert!(window.outstanding.contains(&sequence), "a write finished twice");
        window.outstanding.remove(&sequence);
        if window.lowest() != lowest {
            self.advanced.notify_waiters();
        }
    }

    fn is_idle(&self) -> bool {
        let window = self.window.lock();
        window.outstanding.is_empty()
            && runtime::now().duration_since(window.used) >= SESSION_IDLE_MAX
    }
}

/// A write that holds a sequence number. Dropping it frees the number, also when the caller gave
/// up: that stamp is not sent again, and once `settled_below` has passed it, the group refuses a
/// copy that is still in flight.
#[derive(Debug)]
pub(crate) struct OutstandingWrite {
    session: Arc<Session>,
    pub(crate) stamp: SessionStamp,
}

impl Drop for OutstandingWrite {
    fn drop(&mut self) {
        self.session.finish(self.stamp.sequence);
    }
}

#[cfg(test)]
mod tests;
