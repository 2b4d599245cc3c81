//! Hub of all watches of a client in one shard: the feeds and their readers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use aspen_core::{WATCH_SESSION_WATCHES_MAX, WatchError, WatchId, runtime};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::cursor::FeedCursor;
use super::feed::{Feed, FeedKey};

/// The watches of a client in one shard. Its lock is taken before that of a log, never after.
#[derive(Debug, Default)]
pub(crate) struct Hub {
    state: Mutex<HubState>,
    /// Wakes the task when feeds were added or removed.
    changed: Notify,
}

#[derive(Debug, Default)]
struct HubState {
    /// How many watches are open.
    watches: usize,
    /// The feeds that have not ended.
    feeds: BTreeMap<WatchId, Arc<Feed>>,
    /// Those of them that new watches join.
    shared: BTreeMap<FeedKey, Arc<Feed>>,
    /// Feeds that are to be added to the session.
    to_add: BTreeSet<WatchId>,
    /// Feeds that are to be removed from the session.
    to_remove: BTreeSet<WatchId>,
    next_id: Option<u64>,
    is_running: bool,
}

/// How many bytes of ranges one poll adds, so that it fits into a message.
const ADDS_BYTES: usize = 1024 * 1024;

/// The feeds that a session is to add and remove.
pub(super) struct FeedChanges {
    pub(super) add: Vec<Arc<Feed>>,
    pub(super) remove: Vec<WatchId>,
}

impl Hub {
    /// Counts another watch; refuses it when there are too many.
    pub(super) fn open(&self) -> Result<(), WatchError> {
        let mut state = self.state.lock();
        if state.watches >= WATCH_SESSION_WATCHES_MAX {
            let (name, limit) = ("WATCH_SESSION_WATCHES_MAX", WATCH_SESSION_WATCHES_MAX as u64);
            return Err(WatchError::TooMany { name: name.to_owned(), limit });
        }
        state.watches += 1;
        Ok(())
    }

    /// Removes a watch whose stream was dropped.
    pub(super) fn close(&self, feed: &Feed, cursor: &FeedCursor) {
        let mut state = self.state.lock();
        state.watches -= 1;
        state.leave(feed, cursor);
        drop(state);
        self.changed.notify_one();
    }

    /// A feed for a reader: the shared one if it has everything that the reader wants, or a new
    /// one.
    pub(super) fn subscribe(&self, key: FeedKey, cursor: &mut FeedCursor) -> Arc<Feed> {
        let mut state = self.state.lock();
        if let Some(feed) = state.join(&key, cursor) {
            return feed;
        }
        // Clients can share an endpoint. After a resize, nodes of 0.1.5 end a watch whose id one
        // endpoint keeps adding.
        let id = WatchId(state.next_id.unwrap_or_else(|| runtime::random_u64() >> 44));
        state.next_id = Some(id.0 + 1);
        let feed = Arc::new(Feed::new(id, key, cursor.taken));
        feed.log.lock().attach(cursor);
        state.feeds.insert(id, feed.clone());
        state.to_add.insert(id);
        if !state.shared.contains_key(&feed.key) {
            state.share(&feed);
        }
        drop(state);
        self.changed.notify_one();
        feed
    }

    /// Moves a reader from a feed of its own to the shared one, if that has everything that the
    /// reader still wants.
    pub(super) fn try_share(&self, feed: &mut Arc<Feed>, cursor: &mut FeedCursor) {
        if feed.is_shared() {
            return;
        }
        let mut state = self.state.lock();
        feed.log.lock().catch_up(cursor);
        let mut moved = cursor.clone();
        if let Some(shared) = state.join(&feed.key, &mut moved) {
            state.leave(feed, cursor);
            (*feed, *cursor) = (shared, moved);
            drop(state);
            self.changed.notify_one();
        } else if feed.log.lock().is_live() {
            state.replace_shared(feed);
        }
    }

    /// Removes a feed from the session, because all its readers were too slow.
    pub(super) fn retire(&self, feed: &Feed) {
        self.state.lock().forget(feed);
        self.changed.notify_one();
    }

    /// Ends one feed, which the node has removed from the session.
    pub(super) fn end(&self, feed: &Feed, error: WatchError) {
        let mut state = self.state.lock();
        state.forget(feed);
        state.to_remove.remove(&feed.id);
        drop(state);
        feed.end(error);
    }

    /// Ends every watch.
    pub(super) fn end_all(&self, error: &WatchError) {
        self.end_where(error, |_| true);
    }

    /// Ends the watches that no node has served yet.
    pub(super) fn end_unstarted(&self, error: &WatchError) {
        self.end_where(error, |feed| {
            !feed.was_served.load(Ordering::Acquire) || feed.log.lock().start().is_none()
        });
    }

    fn end_where(&self, error: &WatchError, selects: impl Fn(&Feed) -> bool) {
        let mut state = self.state.lock();
        let ended: Vec<_> = state.feeds.values().filter(|feed| selects(feed)).cloned().collect();
        ended.iter().for_each(|feed| state.forget(feed));
        drop(state);
        ended.iter().for_each(|feed| feed.end(error.clone()));
    }

    /// The feeds to add and remove since the last call, with at most `adds_max` to add.
    pub(super) fn take_changes(&self, adds_max: usize) -> FeedChanges {
        let mut state = self.state.lock();
        let remove = std::mem::take(&mut state.to_remove).into_iter().collect();
        let (mut add, mut bytes) = (Vec::new(), 0);
        while add.len() < adds_max
            && bytes < ADDS_BYTES
            && let Some(id) = state.to_add.pop_first()
        {
            let Some(feed) = state.feeds.get(&id) else { continue };
            bytes += feed.key.len_bytes();
            add.push(feed.clone());
        }
        FeedChanges { add, remove }
    }

    /// Offers feeds to the session again, unless they have ended.
    pub(super) fn add_again(&self, ids: Vec<WatchId>) {
        let state = &mut *self.state.lock();
        state.to_add.extend(ids.into_iter().filter(|id| state.feeds.contains_key(id)));
    }

    /// Prepares a new session, to which every feed is to be added.
    pub(super) fn serve_all(&self) {
        let mut state = self.state.lock();
        state.to_remove.clear();
        state.to_add = state.feeds.keys().copied().collect();
    }

    /// Whether there are feeds to add to the session, or to remove.
    pub(super) fn has_changes(&self) -> bool {
        let state = self.state.lock();
        !state.to_add.is_empty() || !state.to_remove.is_empty()
    }

    /// Waits until there may be feeds to add or remove.
    pub(super) async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Wakes the task.
    pub(crate) fn wake(&self) {
        self.changed.notify_one();
    }

    /// Whether there are no feeds.
    pub(super) fn is_idle(&self) -> bool {
        self.state.lock().feeds.is_empty()
    }

    /// How many feeds there are.
    #[cfg(test)]
    pub(crate) fn feeds(&self) -> usize {
        self.state.lock().feeds.len()
    }

    /// Notes that the task runs; returns whether it already did.
    pub(super) fn set_running(&self) -> bool {
        std::mem::replace(&mut self.state.lock().is_running, true)
    }

    /// Notes that the task stops, if there are no feeds; returns whether it may.
    pub(super) fn stop_if_idle(&self) -> bool {
        let mut state = self.state.lock();
        state.is_running = !state.feeds.is_empty();
        !state.is_running
    }
}

impl HubState {
    /// Adds a reader to the shared feed of a key, if that has everything that the reader wants.
    fn join(&self, key: &FeedKey, cursor: &mut FeedCursor) -> Option<Arc<Feed>> {
        let feed = self.shared.get(key)?;
        // A watch of the present starts when the node is asked: a feed that the node already has
        // started too early.
        let is_in_time = cursor.taken.is_some() || self.to_add.contains(&feed.id);
        (is_in_time && feed.log.lock().attach(cursor)).then(|| feed.clone())
    }

    /// Takes a reader from its feed; a feed without readers is no longer served.
    fn leave(&mut self, feed: &Feed, cursor: &FeedCursor) {
        let has_readers = {
            let mut log = feed.log.lock();
            log.detach(cursor);
            log.has_readers()
        };
        if !has_readers {
            self.forget(feed);
        }
    }

    /// Removes a feed.
    fn forget(&mut self, feed: &Feed) {
        if self.feeds.remove(&feed.id).is_none() {
            return;
        }
        if feed.is_shared() {
            debug_assert!(self.shared.get(&feed.key).is_some_and(|shared| shared.id == feed.id));
            self.shared.remove(&feed.key);
        }
        if !self.to_add.remove(&feed.id) {
            self.to_remove.insert(feed.id);
        }
    }

    /// Makes a feed the shared one of its key.
    fn share(&mut self, feed: &Arc<Feed>) {
        debug_assert!(self.feeds.contains_key(&feed.id), "an ended feed would be shared");
        feed.is_shared.store(true, Ordering::Release);
        if let Some(before) = self.shared.insert(feed.key.clone(), feed.clone()) {
            before.is_shared.store(false, Ordering::Release);
        }
    }

    /// Makes a live feed the shared one in place of one that still receives the past, whose readers
    /// join when they have caught up.
    fn replace_shared(&mut self, feed: &Arc<Feed>) {
        let is_past = |shared: &Arc<Feed>| !shared.log.lock().is_live();
        if self.feeds.contains_key(&feed.id) && self.shared.get(&feed.key).is_none_or(is_past) {
            self.share(feed);
        }
    }
}

#[cfg(test)]
mod tests;
