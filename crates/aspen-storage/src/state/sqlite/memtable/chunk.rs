//! Ranges of the memtable's layers, merged by key for scans.

use std::collections::btree_map::Range;

use aspen_core::{Key, KeyRange, Revision, ScanOrder};

use super::layers::{Chain, Memtable};
use crate::state::Version;

/// How many keys of the memtable one step of a scan copies at most.
const MEMTABLE_CHUNK_KEYS_MAX: usize = 1024;

/// A chunk of the memtable, copied for one step of a scan.
pub(crate) struct Chunk {
    /// Keys with a version at the scan's revision, in the scan's order, deletions included.
    pub(crate) entries: Vec<(Key, Version)>,
    /// The range after the chunk; `None` when the memtable has no more.
    pub(crate) rest: Option<KeyRange>,
    /// The part of the range that the chunk covers.
    pub(crate) covers: KeyRange,
    /// The revision that the view of the on-disk state must cover for the two to make one state.
    pub(crate) disk_revision: Revision,
}

/// A key, with its version at the scan's revision if the layers hold that.
type KeyAt<'a> = (&'a Key, Option<&'a Version>);

impl Memtable {
    /// Returns a range of each layer, newest first. Those of missing layers are empty.
    fn ranges<'a>(&'a self, range: &KeyRange) -> [Range<'a, Key, Chain>; 3] {
        let mut layers = self.layers();
        std::array::from_fn(|_| layers.next().map(|layer| layer.range(range)).unwrap_or_default())
    }

    /// The keys of a range in the layers, ascending, each with its version at a revision if the
    /// layers hold that.
    pub(super) fn recent<'a>(
        &'a self,
        range: &KeyRange,
        at: Revision,
    ) -> impl Iterator<Item = KeyAt<'a>> + use<'a> {
        merge_layers(self.ranges(range), at, Key::lt)
    }

    /// Like [`Memtable::recent`], descending.
    pub(super) fn recent_reversed<'a>(
        &'a self,
        range: &KeyRange,
        at: Revision,
    ) -> impl Iterator<Item = KeyAt<'a>> + use<'a> {
        merge_layers(self.ranges(range).map(Iterator::rev), at, Key::gt)
    }

    /// The first chunk of a range at a revision, of at most `keys_max` keys.
    pub(crate) fn chunk(
        &self,
        range: &KeyRange,
        order: ScanOrder,
        at: Revision,
        keys_max: usize,
    ) -> Chunk {
        let keys_max = keys_max.clamp(1, MEMTABLE_CHUNK_KEYS_MAX);
        let mut entries = Vec::new();
        let last = match order {
            ScanOrder::Forward => take(self.recent(range, at), keys_max, &mut entries),
            ScanOrder::Reverse => take(self.recent_reversed(range, at), keys_max, &mut entries),
        };
        let (covers, rest) = split(range, order, last);
        debug_assert!(entries.iter().all(|(key, _)| covers.contains(key.as_bytes())));
        Chunk { entries, rest, covers, disk_revision: self.disk_revision }
    }
}

/// Collects keys until there are enough; returns the last one if it stopped early.
fn take<'a>(
    merged: impl Iterator<Item = KeyAt<'a>>,
    keys_max: usize,
    entries: &mut Vec<(Key, Version)>,
) -> Option<Key> {
    let mut seen = 0;
    for (key, version) in merged {
        entries.extend(version.map(|version| (key.clone(), version.clone())));
        seen += 1;
        if seen == keys_max {
            return Some(key.clone());
        }
    }
    None
}

/// Splits a range behind `last` in the scan's order.
fn split(range: &KeyRange, order: ScanOrder, last: Option<Key>) -> (KeyRange, Option<KeyRange>) {
    let Some(last) = last else { return (range.clone(), None) };
    let (mut covers, mut rest) = (range.clone(), range.clone());
    match order {
        ScanOrder::Forward => {
            rest.start = last.successor();
            covers.end = Some(last.successor());
        }
        ScanOrder::Reverse => {
            covers.start = last.clone().into_bytes();
            rest.end = Some(last.into_bytes());
        }
    }
    (covers, Some(rest))
}

/// Merges layers, newest first, key by key; `before` is the order of their keys.
fn merge_layers<'a>(
    layers: [impl Iterator<Item = (&'a Key, &'a Chain)>; 3],
    at: Revision,
    before: impl Fn(&Key, &Key) -> bool + Copy,
) -> impl Iterator<Item = KeyAt<'a>> {
    let [newest, middle, oldest] =
        layers.map(move |layer| layer.map(move |(key, chain)| (key, chain.at(at))));
    merge(newest, merge(middle, oldest, before), before)
}

fn merge<'a>(
    newer: impl Iterator<Item = KeyAt<'a>>,
    older: impl Iterator<Item = KeyAt<'a>>,
    before: impl Fn(&Key, &Key) -> bool,
) -> impl Iterator<Item = KeyAt<'a>> {
    let (mut newer, mut older) = (newer.peekable(), older.peekable());
    std::iter::from_fn(move || {
        let Some(&(key, version)) = newer.peek() else { return older.next() };
        older.next_if(|(other, _)| before(other, key)).or_else(|| {
            newer.next();
            let shadowed = older.next_if(|(other, _)| *other == key);
            Some((key, version.or_else(|| shadowed?.1)))
        })
    })
}
