//! The limits on watches that sessions share.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use aspen_core::WatchError;
use aspen_core::access::quota;

/// How many watches the sessions of a node hold together, at some 300 bytes each.
pub(crate) const WATCHES_MAX: usize = 200_000;

/// The watches of all sessions, and of those with the same scoped ticket.
#[derive(Clone)]
pub(super) struct WatchCounts {
    pub(super) of_node: Arc<AtomicUsize>,
    pub(super) of_ticket: Option<Arc<AtomicUsize>>,
}

impl WatchCounts {
    /// Counts one more watch, unless that exceeds a limit.
    pub(super) fn add(&self) -> Result<(), WatchError> {
        let of_ticket = self.of_ticket.as_ref().map_or(0, |it| it.fetch_add(1, Ordering::AcqRel));
        let error = if self.of_node.fetch_add(1, Ordering::AcqRel) >= WATCHES_MAX {
            too_many("WATCHES_MAX", WATCHES_MAX)
        } else if of_ticket >= quota(WATCHES_MAX) {
            too_many("a ticket's quota of WATCHES_MAX", quota(WATCHES_MAX))
        } else {
            return Ok(());
        };
        self.remove(1);
        Err(error)
    }

    /// Returns the counter whose limit `watches` more would exceed.
    pub(super) fn exceeded_by(&self, watches: usize) -> Option<&Arc<AtomicUsize>> {
        let exceeds = |count: &AtomicUsize, limit| count.load(Ordering::Acquire) + watches > limit;
        match exceeds(&self.of_node, WATCHES_MAX) {
            true => Some(&self.of_node),
            false => self.of_ticket.as_ref().filter(|count| exceeds(count, quota(WATCHES_MAX))),
        }
    }

    pub(super) fn includes(&self, counter: &Arc<AtomicUsize>) -> bool {
        self.of_ticket.iter().chain([&self.of_node]).any(|count| Arc::ptr_eq(count, counter))
    }

    pub(super) fn remove(&self, watches: usize) {
        for count in self.of_ticket.iter().chain([&self.of_node]) {
            debug_assert!(count.load(Ordering::Acquire) >= watches);
            count.fetch_sub(watches, Ordering::AcqRel);
        }
    }
}

pub(super) fn too_many(name: &str, limit: usize) -> WatchError {
    WatchError::TooMany { name: name.to_owned(), limit: limit as u64 }
}
