//! The cache of a collection's ids and groups, so that a write needs no read.
//!
//! All of it may be outdated or uncommitted. An id counts only together with its group's token.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aspen_core::{Key, Value};
use bytes::Bytes;
use parking_lot::Mutex;

use crate::time_series::Series;
use crate::time_series::series::{SeriesGroupId, SeriesId};

/// Beyond these numbers, everything is forgotten.
const KNOWN_COLLECTIONS_MAX: usize = 32;
const KNOWN_SERIES_MAX: usize = 200_000;

#[derive(Default)]
pub(crate) struct KnownCollections(Mutex<BTreeMap<Bytes, Arc<Mutex<KnownSeries>>>>);

#[derive(Default)]
pub(crate) struct KnownSeries {
    pub(crate) header: Option<Value>,
    pub(super) groups: BTreeMap<Key, Value>,
    pub(super) ids: BTreeMap<Series, (SeriesId, u64)>,
    /// The groups that this process is folding.
    pub(crate) folding: BTreeSet<SeriesGroupId>,
    pub(crate) is_sweeping: bool,
}

impl KnownCollections {
    pub(crate) fn of(&self, collection: Bytes) -> Arc<Mutex<KnownSeries>> {
        let mut all = self.0.lock();
        if all.len() >= KNOWN_COLLECTIONS_MAX && !all.contains_key(&collection) {
            all.clear();
        }
        all.entry(collection).or_default().clone()
    }
}

impl KnownSeries {
    pub(super) fn make_room(&mut self) {
        if self.ids.len().max(self.groups.len()) >= KNOWN_SERIES_MAX {
            (self.ids, self.groups) = Default::default();
        }
    }
}
