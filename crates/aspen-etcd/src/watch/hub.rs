//! Finds the watches that each change concerns.
//!
//! No event is queued. The hub only notes the revisions in which a watch has events, and the
//! watch's stream reads them from the replica when its client is ready for more.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::{KeyRange, RangeIndex, ReadError, Revision, WatchEvent, WatchPosition, runtime};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::Backend;
use crate::budget::{Budget, Charge};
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
        let memory = Budget::new(WATCHES_BYTES_MAX, 0);
        Self { index: Arc::default(), advanced: Notify::new(), memory }
    }
}

/// Removes a watch when dropped.
pub(super) struct Registration {
    index: Arc<Mutex<Index>>,
    range: KeyRange,
    token: u64,
    _memory: Charge,
}

impl Hub {
    pub(super) fn register(
        &self,
        inbox: &Arc<Inbox>,
        id: i64,
        range: KeyRange,
        start: Revision,
    ) -> Result<Registration> {
        let _memory = self.memory.charge(WATCH_BYTES + range.len_bytes())?;
        let watcher = Watcher { id, start, inbox: inbox.clone() };
        let mut index = self.index.lock();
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
        match whole_revisions(backend, &KeyRange::all(), (next, current)).await {
            Ok((events, through)) => self.index.lock().note(&events, through),
            Err(ReadError::Compacted { .. }) => self.index.lock().skip_to(current),
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

impl Index {
    fn note(&mut self, events: &[WatchEvent], through: Revision) {
        for event in events {
            let revision = event.revision();
            self.watchers.containing(event.key()).for_each(|it| it.note(revision, revision));
        }
        self.through = through;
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

/// Reads the events of one or more revisions from the start of a span. Returns the last of these.
pub(super) async fn whole_revisions(
    backend: &dyn Backend,
    range: &KeyRange,
    (first, mut last): (Revision, Revision),
) -> std::result::Result<(Vec<WatchEvent>, Revision), ReadError> {
    let mut after = WatchPosition::through(Revision::new(first.get().saturating_sub(1)));
    let mut events = Vec::new();
    loop {
        let (more, through) = backend.changes(range.clone(), after.clone(), last).await?;
        if through == after {
            return Err(ReadError::Unavailable("the replica is catching up".to_owned()));
        }
        events.extend(more);
        if through.complete() == through.revision {
            return Ok((events, through.revision));
        }
        (last, after) = (through.revision, through);
    }
}
