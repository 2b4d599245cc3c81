//! Finds the watches that each change concerns.
//!
//! No event is queued. The hub only notes the revisions in which a watch has events, and the
//! watch's stream reads them from the replica when its client is ready for more.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::memory::{Budget, Permit};
use aspen_core::{KeyRange, RangeIndex, ReadError, Revision, WatchEvent, WatchPosition, runtime};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::change_pages::ChangePages;
use crate::Backend;
use crate::error::Result;

/// The memory of all watches of a gateway: about 200,000 with short keys.
const WATCHES_BYTES_MAX: usize = 128 * 1024 * 1024;
const WATCH_BYTES: usize = 512;

const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// For each watch of a stream, the first and the last revision that may have unsent events.
#[derive(Default)]
pub(super) struct Backlog(pub(super) BTreeMap<i64, (Revision, Revision)>);

impl Backlog {
    pub(super) fn add(&mut self, id: i64, (first, last): (Revision, Revision)) {
        if first <= last {
            let span = self.0.entry(id).or_insert((first, last));
            *span = (span.0.min(first), span.1.max(last));
        }
    }
}

/// The hub's notes for one stream.
#[derive(Default)]
pub(super) struct Inbox {
    backlog: Mutex<Backlog>,
    pub(super) changed: Notify,
}

struct Watcher {
    id: i64,
    start: Revision,
    inbox: Arc<Inbox>,
    /// A revision to note once the hub has read the rest of it.
    deferred: Cell<Revision>,
}

impl Watcher {
    fn note(&self, first: Revision, last: Revision) {
        self.inbox.backlog.lock().add(self.id, (first.max(self.start), last));
        self.inbox.changed.notify_one();
    }
}

#[derive(Default)]
struct Index {
    /// Every change up to this revision has been noted.
    through: Revision,
    /// Whether a part of the next revision has been read.
    is_inside_revision: bool,
    watchers: RangeIndex<Watcher>,
    next_token: u64,
}

pub(crate) struct Hub {
    index: Arc<Mutex<Index>>,
    advanced: Notify,
    memory: Budget,
}

impl Default for Hub {
    fn default() -> Self {
        let memory = Budget::new(WATCHES_BYTES_MAX);
        Self { index: Arc::default(), advanced: Notify::new(), memory }
    }
}

/// Removes a watch when dropped.
pub(super) struct Registration {
    index: Arc<Mutex<Index>>,
    range: KeyRange,
    token: u64,
    _memory: Permit,
}

impl Hub {
    pub(super) fn register(
        &self,
        inbox: &Arc<Inbox>,
        id: i64,
        range: KeyRange,
        start: Revision,
    ) -> Result<Registration> {
        let _memory = self.memory.try_take(WATCH_BYTES + range.len_bytes())?;
        let mut index = self.index.lock();
        let deferred = if index.is_inside_revision { index.through.next() } else { Revision::ZERO };
        let watcher = Watcher { id, start, inbox: inbox.clone(), deferred: deferred.into() };
        watcher.note(start, index.through);
        index.next_token += 1;
        let token = index.next_token;
        index.watchers.insert(token, range.clone(), watcher);
        Ok(Registration { index: self.index.clone(), range, token, _memory })
    }

    /// Moves a stream's notes into its backlog. Returns the revision up to which that is complete.
    pub(super) fn collect(&self, inbox: &Inbox, backlog: &mut Backlog) -> Revision {
        let index = self.index.lock();
        let noted = std::mem::take(&mut inbox.backlog.lock().0);
        noted.into_iter().for_each(|(id, span)| backlog.add(id, span));
        index.through
    }

    pub(super) async fn reach(&self, revision: Revision) {
        runtime::wait_until(&self.advanced, || self.index.lock().through >= revision).await;
    }

    pub(crate) async fn run(&self, backend: &dyn Backend) {
        loop {
            let next = self.index.lock().through.next();
            backend.reach(next).await;
            match self.advance(backend, next).await {
                Ok(()) => self.advanced.notify_waiters(),
                Err(_) => runtime::sleep(RETRY_INTERVAL).await,
            }
            runtime::cooperate().await;
        }
    }

    async fn advance(
        &self,
        backend: &dyn Backend,
        next: Revision,
    ) -> std::result::Result<(), ReadError> {
        let current = backend.state()?.revision;
        if self.index.lock().watchers.is_empty() {
            self.index.lock().skip_to(current);
            return Ok(());
        }
        let all = KeyRange::all();
        let mut pages = ChangePages::new(&all, (next, current));
        loop {
            match pages.next(backend).await {
                Ok(Some(events)) => self.index.lock().note(&events, &pages.position),
                Err(ReadError::Compacted { .. }) => break,
                ended => return ended.map(drop),
            }
        }
        self.index.lock().skip_to(current);
        Ok(())
    }
}

impl Index {
    /// A stream reads whole revisions, so it would repeat one that is noted for each of its pages.
    fn note(&mut self, events: &[WatchEvent], position: &WatchPosition) {
        let (next, through) = (self.through.next(), position.complete());
        if self.is_inside_revision && next <= through {
            let concerned = self.watchers.values().filter(|watcher| watcher.deferred.get() == next);
            concerned.for_each(|watcher| watcher.note(next, next));
        }
        for event in events {
            let revision = event.revision();
            for watcher in self.watchers.containing(event.key()) {
                if revision <= through {
                    watcher.note(revision, revision);
                } else {
                    watcher.deferred.set(revision);
                }
            }
        }
        (self.through, self.is_inside_revision) = (through, position.revision > through);
    }

    /// Leaves it to every watch to look at the changes up to a revision.
    fn skip_to(&mut self, revision: Revision) {
        self.watchers.values().for_each(|watcher| watcher.note(self.through.next(), revision));
        self.through = self.through.max(revision);
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut index = self.index.lock();
        // The client may use the id again.
        if let Some(watcher) = index.watchers.remove(self.token, &self.range) {
            watcher.inbox.backlog.lock().0.remove(&watcher.id);
        }
    }
}

#[cfg(test)]
mod tests {
    use aspen_core::{Key, WatchChange};

    use super::*;

    #[test]
    fn a_revision_of_several_pages_is_noted_when_it_is_complete() {
        let (hub, inbox, revision) = (Hub::default(), Arc::default(), Revision::new(1));
        let watch = |id, prefix| hub.register(&inbox, id, KeyRange::prefix(prefix), revision);
        let noted = || Vec::from_iter(inbox.backlog.lock().0.keys().copied());
        let key = Key::try_from("a").unwrap();
        let inside = WatchPosition::at(revision, key.clone());
        let event = WatchEvent { change: WatchChange::Delete { key, revision }, previous: None };
        let _early = [watch(1, "a"), watch(2, "b")];
        hub.index.lock().note(&[event], &inside);
        let _late = watch(3, "a");
        assert!(noted().is_empty());
        hub.index.lock().note(&[], &WatchPosition::through(revision));
        assert_eq!(noted(), [1, 3]);
    }
}
