//! The list of all changes, and the states that follow from it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::{
    Cursor, Key, KeyRange, KeyValue, LeaseId, PIN_COUNT_MAX, Projection, ReadBytes, ReadError,
    ReadReply, Rejection, Revision, ScanOrder, ScanPage, ScanRequest,
};

/// A state: the keys that exist.
pub(super) type State = BTreeMap<Key, KeyValue>;

/// One change of a key.
#[derive(Clone, Debug)]
pub(super) struct Change {
    pub(super) revision: Revision,
    pub(super) key: Key,
    /// The state since; `None` for a deletion.
    pub(super) entry: Option<KeyValue>,
}

/// All changes, oldest first. Nothing is removed: the horizon only says what may not be read.
#[derive(Clone, Debug, Default)]
pub(super) struct History {
    changes: Vec<Change>,
    /// The state after all changes, which nearly every operation needs.
    newest: Arc<State>,
    horizon: Revision,
    /// The revision to which a load has moved the store.
    loaded: Revision,
    /// Revisions that may be read below the horizon too, each for a lease.
    pins: BTreeSet<(LeaseId, Revision)>,
}

impl History {
    pub(super) fn revision(&self) -> Revision {
        let changed = self.changes.last().map_or(Revision::ZERO, |change| change.revision);
        changed.max(self.loaded)
    }

    pub(super) fn horizon(&self) -> Revision {
        self.horizon
    }

    /// Every change, oldest first.
    pub(super) fn changes(&self) -> impl Iterator<Item = &Change> {
        self.changes.iter()
    }

    /// The keys that existed at a revision.
    pub(super) fn state_at(&self, revision: Revision) -> Arc<State> {
        if revision >= self.revision() {
            return self.newest.clone();
        }
        let mut state = State::new();
        for change in self.changes.iter().filter(|change| change.revision <= revision) {
            match &change.entry {
                Some(entry) => drop(state.insert(change.key.clone(), entry.clone())),
                None => drop(state.remove(&change.key)),
            }
        }
        Arc::new(state)
    }

    /// The lowest key of the range that changed after a revision, and when it last did.
    pub(super) fn changed_after(
        &self,
        range: &KeyRange,
        revision: Revision,
    ) -> Option<(Key, Revision)> {
        let changes = self.changes.iter().filter(|change| change.revision > revision);
        let inside = changes.filter(|change| range.contains(change.key.as_bytes()));
        let last: BTreeMap<_, _> =
            inside.map(|change| (change.key.clone(), change.revision)).collect();
        last.into_iter().next()
    }

    /// Adds the revision that turns one state into another.
    pub(super) fn push(&mut self, revision: Revision, before: &State, after: State) {
        for key in before.keys().filter(|key| !after.contains_key(*key)) {
            self.changes.push(Change { revision, key: key.clone(), entry: None });
        }
        for (key, entry) in after.iter().filter(|(_, entry)| entry.mod_revision == revision) {
            self.changes.push(Change { revision, key: key.clone(), entry: Some(entry.clone()) });
        }
        self.newest = Arc::new(after);
    }

    /// Puts another state in place of the newest, as of a revision that becomes the horizon.
    pub(super) fn load(&mut self, revision: Revision, after: State) {
        let before = self.newest.clone();
        for key in before.keys().filter(|key| !after.contains_key(*key)) {
            self.changes.push(Change { revision, key: key.clone(), entry: None });
        }
        for (key, entry) in after.iter().filter(|(key, entry)| before.get(*key) != Some(*entry)) {
            self.changes.push(Change { revision, key: key.clone(), entry: Some(entry.clone()) });
        }
        self.newest = Arc::new(after);
        (self.loaded, self.horizon) = (revision, revision);
    }

    pub(super) fn compact(&mut self, requested: Revision) -> Result<Revision, Rejection> {
        let current = self.revision();
        if requested > current {
            return Err(Rejection::FutureRevision { requested, current });
        }
        self.horizon = self.horizon.max(requested);
        Ok(self.horizon)
    }

    /// Keeps a revision readable for a lease that is in force.
    pub(super) fn pin(
        &mut self,
        lease: LeaseId,
        revision: Option<Revision>,
    ) -> Result<Revision, Rejection> {
        let requested = revision.unwrap_or(self.revision());
        if !self.pinned().contains(&requested) {
            self.check_known_since(requested)?;
        }
        if self.pins.len() == PIN_COUNT_MAX && !self.pins.contains(&(lease, requested)) {
            return Err(Rejection::TooManyPins { limit: PIN_COUNT_MAX as u64 });
        }
        self.pins.insert((lease, requested));
        Ok(requested)
    }

    /// Checks that every change after a revision is known.
    pub(super) fn check_known_since(&self, requested: Revision) -> Result<(), Rejection> {
        let (horizon, current) = (self.horizon, self.revision());
        match requested {
            _ if requested < horizon => Err(Rejection::Compacted { requested, horizon }),
            _ if requested > current => Err(Rejection::FutureRevision { requested, current }),
            _ => Ok(()),
        }
    }

    /// Ends the pins of a lease.
    pub(super) fn unpin(&mut self, lease: LeaseId) {
        self.pins.retain(|(holder, _)| *holder != lease);
    }

    /// The revisions that are pinned.
    pub(super) fn pinned(&self) -> BTreeSet<Revision> {
        self.pins.iter().map(|(_, revision)| *revision).collect()
    }

    pub(super) fn read(
        &self,
        keys: &[Key],
        requested: Option<Revision>,
    ) -> Result<ReadReply, ReadError> {
        let revision = self.readable(requested)?;
        let state = self.state_at(revision);
        let mut bytes = ReadBytes::default();
        let mut values = Vec::with_capacity(keys.len());
        for found in keys.iter().map(|key| state.get(key)) {
            found.map_or(Ok(()), |entry| bytes.charge(entry))?;
            values.push(found.cloned());
        }
        Ok(ReadReply { revision, values })
    }

    pub(super) fn scan(
        &self,
        request: &ScanRequest,
        requested: Option<Revision>,
    ) -> Result<ScanPage, ReadError> {
        let revision = self.readable(requested)?;
        let state = self.state_at(revision);
        let inside = state.values().filter(|entry| request.range.contains(entry.key.as_bytes()));
        let mut found: Vec<KeyValue> = inside.cloned().collect();
        if request.order == ScanOrder::Reverse {
            found.reverse();
        }
        if let Some(cursor) = &request.cursor {
            found.retain(|entry| match request.order {
                ScanOrder::Forward => entry.key > cursor.last_key,
                ScanOrder::Reverse => entry.key < cursor.last_key,
            });
        }
        Ok(page(found, request, revision))
    }

    pub(super) fn readable(&self, requested: Option<Revision>) -> Result<Revision, ReadError> {
        let (horizon, current) = (self.horizon, self.revision());
        match requested.unwrap_or(current) {
            requested if requested < horizon && !self.pinned().contains(&requested) => {
                Err(ReadError::Compacted { requested, horizon })
            }
            requested if requested > current => {
                Err(ReadError::FutureRevision { requested, current })
            }
            requested => Ok(requested),
        }
    }
}

/// Cuts the page off what remains of the scan.
fn page(mut found: Vec<KeyValue>, request: &ScanRequest, revision: Revision) -> ScanPage {
    let total = found.len();
    if request.projection == Projection::CountOnly {
        return ScanPage { revision, entries: Vec::new(), count: total as u64, cursor: None };
    }
    if request.projection == Projection::KeysOnly {
        found.iter_mut().for_each(|entry| entry.value = crate::Value::default());
    }
    let mut bytes = 0;
    let reaches_limit = found.iter().position(|entry| {
        bytes += entry.len_bytes();
        bytes >= request.bytes_max
    });
    let by_bytes = reaches_limit.map_or(total, |position| position + 1);
    found.truncate(by_bytes.min(request.limit as usize));
    let cut = found.len() < total;
    let last = found.last().filter(|_| cut);
    let cursor = last.map(|entry| Cursor::new(revision, entry.key.clone()));
    ScanPage { revision, count: found.len() as u64, entries: found, cursor }
}
