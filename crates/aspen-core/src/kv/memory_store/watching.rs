//! Watches of the model, each of which searches the list of all changes.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;

use super::MemoryStore;
use super::history::{Change, History};
use crate::{
    InvalidRequest, Key, KeyRange, KeyValue, Position, Revision, ShardId, Watch, WatchBatch,
    WatchChange, WatchError, WatchEvent, WatchRequest, WatchSource, WatchStream, WatchUpdate,
    runtime,
};

/// How often a watch checks for expired leases.
const EXPIRY_CHECK_INTERVAL: Duration = Duration::from_millis(100);

impl MemoryStore {
    /// Returns every change in a range after a revision, each with the previous state, ordered by
    /// revision and key.
    ///
    /// # Errors
    /// [`WatchError::Compacted`] if some of the changes have been compacted.
    pub fn changes(
        &self,
        range: &KeyRange,
        after: Revision,
    ) -> Result<Vec<WatchEvent>, WatchError> {
        self.contents.lock().history.events(range, after)
    }
}

impl History {
    fn events(&self, range: &KeyRange, after: Revision) -> Result<Vec<WatchEvent>, WatchError> {
        let horizon = self.horizon();
        if after < horizon {
            let (requested, oldest) = (after.next(), horizon.next());
            return Err(WatchError::Compacted { requested, oldest });
        }
        let (mut state, mut events) = (BTreeMap::<&Key, &KeyValue>::new(), Vec::new());
        for Change { revision, key, entry } in self.changes() {
            let previous = match entry {
                Some(entry) => state.insert(key, entry),
                None => state.remove(key),
            };
            if *revision <= after || !range.contains(key.as_bytes()) {
                continue;
            }
            let previous = previous.filter(|_| *revision > horizon).cloned();
            let change = match entry {
                Some(entry) => WatchChange::Put(entry.clone()),
                None => WatchChange::Delete { key: key.clone(), revision: *revision },
            };
            events.push(WatchEvent { change, previous });
        }
        events.sort_by(|a, b| (a.revision(), a.key()).cmp(&(b.revision(), b.key())));
        Ok(events)
    }
}

#[async_trait]
impl Watch for MemoryStore {
    async fn watch(&self, request: WatchRequest) -> Result<WatchStream, WatchError> {
        request.validate()?;
        let after = match request.from {
            Some(from) => Revision::new(from.get() - 1),
            None => self.up_to_date().history.revision(),
        };
        let told = request.from.map(|_| after);
        Ok(WatchStream::new(MemoryWatch { store: self.clone(), request, after, told }))
    }

    /// The store is shard 0, and a position may say so.
    async fn watch_after(
        &self,
        request: WatchRequest,
        position: &Position,
    ) -> Result<WatchStream, WatchError> {
        let revision = match position {
            Position::Sole(revision) => Some(*revision),
            Position::OfShards(revisions) => revisions.get(ShardId::new(0)),
        };
        let detail = || format!("position {position}: the range needs a revision of shard 0");
        let revision = revision.ok_or_else(|| InvalidRequest::new(detail()))?;
        self.watch(request.from(revision.next())).await
    }
}

struct MemoryWatch {
    store: MemoryStore,
    request: WatchRequest,
    /// Every change up to this revision has been delivered.
    after: Revision,
    /// The last revision that the reader knows to be complete; `None` until it was told where the
    /// watch began.
    told: Option<Revision>,
}

impl MemoryWatch {
    /// The next revision with changes for the watch, or the progress without any.
    fn next_update(&mut self) -> Result<Option<WatchUpdate>, WatchError> {
        let contents = self.store.up_to_date();
        let history = &contents.history;
        let mut events = history.events(&self.request.range, self.after)?;
        events.retain(|event| self.request.filter.admits(event.is_delete()));
        let Some(revision) = events.first().map(WatchEvent::revision) else {
            self.after = self.after.max(history.revision());
            let is_news = self.told.replace(self.after) < Some(self.after);
            let progress = WatchUpdate::Progress { revision: self.after };
            return Ok((is_news && self.request.progress).then_some(progress));
        };
        events.retain(|event| event.revision() == revision);
        if !self.request.previous {
            events.iter_mut().for_each(|event| event.previous = None);
        }
        (self.after, self.told) = (revision, Some(revision));
        Ok(Some(WatchUpdate::Events { revision, events: events.into() }))
    }
}

#[async_trait]
impl WatchSource for MemoryWatch {
    fn position(&self) -> Option<Position> {
        Some(self.after.into())
    }

    async fn next_batch(&mut self) -> Result<WatchBatch, WatchError> {
        loop {
            let changed = self.store.changed.clone();
            let changed = changed.notified();
            tokio::pin!(changed);
            // Registered before the check: a change between the check and the wait is not missed.
            changed.as_mut().enable();
            if let Some(update) = self.next_update()? {
                return Ok(update.into());
            }
            // The expiry of a lease notifies nobody.
            let _ = runtime::timeout(EXPIRY_CHECK_INTERVAL, changed).await;
        }
    }
}
