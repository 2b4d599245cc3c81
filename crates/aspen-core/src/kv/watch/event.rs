//! The events and updates of a watch.

use serde::{Deserialize, Serialize};

use super::SharedSlice;
use crate::{Key, KeyValue, Revision};

/// What happened to a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WatchChange {
    /// It was set to this state.
    Put(KeyValue),
    /// It was deleted, explicitly or because its lease ended.
    Delete {
        /// The key.
        key: Key,
        /// The revision of the removal.
        revision: Revision,
    },
}

/// One change of one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchEvent {
    /// What happened.
    pub change: WatchChange,
    /// The previous state, if requested. `None` for a new key, or if that state has been compacted.
    pub previous: Option<KeyValue>,
}

impl WatchEvent {
    /// The key.
    pub fn key(&self) -> &Key {
        match &self.change {
            WatchChange::Put(entry) => &entry.key,
            WatchChange::Delete { key, .. } => key,
        }
    }

    /// The revision of the change.
    pub fn revision(&self) -> Revision {
        match &self.change {
            WatchChange::Put(entry) => entry.mod_revision,
            WatchChange::Delete { revision, .. } => *revision,
        }
    }

    /// Whether the key was removed.
    pub fn is_delete(&self) -> bool {
        matches!(self.change, WatchChange::Delete { .. })
    }

    /// Whether the key was created.
    pub fn is_create(&self) -> bool {
        match &self.change {
            WatchChange::Put(entry) => entry.create_revision == entry.mod_revision,
            WatchChange::Delete { .. } => false,
        }
    }

    /// Returns the total size of the keys and values, which counts against limits.
    pub fn len_bytes(&self) -> usize {
        let change = match &self.change {
            WatchChange::Put(entry) => entry.len_bytes(),
            WatchChange::Delete { key, .. } => key.as_bytes().len(),
        };
        change + self.previous.as_ref().map_or(0, KeyValue::len_bytes)
    }
}

/// The changes of one revision. Taking the events by value clones them, but their keys and values
/// stay shared.
pub type WatchEvents = SharedSlice<WatchEvent>;

/// Updates that came together, in order. Watches of the same keys may share them.
pub type WatchBatch = SharedSlice<WatchUpdate>;

/// One step of a watch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchUpdate {
    /// Everything that one revision changed in the range, in key order; never empty. In a range of
    /// several shards: everything that one transaction changed.
    Events {
        /// The revision; [`Revision::OF_SEVERAL_SHARDS`] when several shards were changed.
        revision: Revision,
        /// Its changes.
        events: WatchEvents,
    },
    /// Every change up to this revision has been delivered: a place to resume after.
    Progress {
        /// The revision; in a range of several shards [`Revision::OF_SEVERAL_SHARDS`], and
        /// [`crate::WatchStream::position`] names the place.
        revision: Revision,
    },
    /// The watcher consumed updates too slowly, and some were dropped. They are redelivered from
    /// history, starting at this revision, so a watcher that still wants them needs to do nothing.
    Lagging {
        /// The first revision that is delivered again.
        resume: Revision,
    },
}

impl From<WatchUpdate> for WatchBatch {
    fn from(update: WatchUpdate) -> Self {
        Self::from(vec![update])
    }
}
