//! Feeds: a node's changes for all equal watches of a client.

use std::sync::atomic::{AtomicBool, Ordering};

use aspen_core::{KeyRange, Revision, WatchAdd, WatchError, WatchFilter, WatchId, WatchRequest};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::log::FeedLog;

/// The parts of a watch request that must be equal for watches to share a feed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FeedKey {
    range: KeyRange,
    filter: WatchFilter,
    previous: bool,
    progress: bool,
}

impl FeedKey {
    pub(super) fn len_bytes(&self) -> usize {
        self.range.len_bytes()
    }
}

impl From<WatchRequest> for FeedKey {
    fn from(request: WatchRequest) -> Self {
        let WatchRequest { range, filter, previous, progress, from: _ } = request;
        Self { range, filter, previous, progress }
    }
}

/// One watch as the node sees it, with any number of readers.
#[derive(Debug)]
pub(super) struct Feed {
    pub(super) id: WatchId,
    pub(super) key: FeedKey,
    pub(super) log: Mutex<FeedLog>,
    /// Wakes the readers.
    pub(super) changed: Notify,
    /// Whether other watches with the same key join it.
    pub(super) is_shared: AtomicBool,
    /// Whether a session that has ended served it.
    pub(super) was_served: AtomicBool,
}

impl Feed {
    pub(super) fn new(id: WatchId, key: FeedKey, after: Option<Revision>) -> Self {
        let (log, is_shared) = (Mutex::new(FeedLog::new(after)), AtomicBool::new(false));
        Self { id, key, log, changed: Notify::new(), is_shared, was_served: AtomicBool::new(false) }
    }

    pub(super) fn is_shared(&self) -> bool {
        self.is_shared.load(Ordering::Acquire)
    }

    /// Whether its readers want progress updates.
    pub(super) fn wants_progress(&self) -> bool {
        self.key.progress
    }

    /// Ends it, and the watches of its readers.
    pub(super) fn end(&self, error: WatchError) {
        self.log.lock().end(error);
        self.changed.notify_waiters();
    }

    /// The request that adds it to a session. The feed starts again after its last whole revision.
    pub(super) fn to_add(&self) -> WatchAdd {
        WatchAdd {
            id: self.id,
            range: self.key.range.clone(),
            filter: self.key.filter,
            previous: self.key.previous,
            after: self.log.lock().rewind(),
        }
    }
}
