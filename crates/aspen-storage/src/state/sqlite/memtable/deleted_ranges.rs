//! Ranges of the on-disk state that hold only deleted keys, which scans can skip.
//!
//! A deleted key keeps its row until it is compacted, so the memtable of a queue can lie behind
//! millions of them. The first scan that passes such a range records it. Like a cached block, it is
//! updated before the memtable lets go of a layer with a key in it.

use aspen_core::{Key, KeyRange, Revision, ScanOrder};

use crate::state::Version;

const RANGES_MAX: usize = 256;

/// Disjoint ranges in key order, each with the revision from which on it is empty.
#[derive(Debug, Default)]
pub(crate) struct DeletedRanges {
    ranges: Vec<(KeyRange, Revision)>,
    evictions: usize,
}

impl DeletedRanges {
    /// Returns the position of the first range that ends after a key.
    fn first_after(&self, key: &[u8]) -> usize {
        self.ranges.partition_point(|(it, _)| it.end.as_deref().is_some_and(|end| end <= key))
    }

    fn find(&self, key: &[u8]) -> Option<usize> {
        let at = self.first_after(key);
        self.ranges.get(at)?.0.contains(key).then_some(at)
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        self.find(key).is_some()
    }

    /// Adds a range, and merges it with those that it overlaps.
    pub(crate) fn insert(&mut self, mut range: KeyRange, mut since: Revision) {
        if range.is_empty() {
            return;
        }
        let at = self.first_after(&range.start);
        while self.ranges.get(at).is_some_and(|(next, _)| next.overlaps(&range)) {
            let (other, other_since) = self.ranges.remove(at);
            let end = range.end.zip(other.end).map(|(a, b)| a.max(b));
            range = KeyRange { start: range.start.min(other.start), end };
            since = since.max(other_since);
        }
        debug_assert!(self.ranges[..at].last().is_none_or(|(before, _)| !before.overlaps(&range)));
        self.ranges.insert(at, (range, since));
        if self.ranges.len() > RANGES_MAX {
            self.evictions += 1;
            self.ranges.remove(self.evictions % RANGES_MAX);
        }
    }

    /// Notes the newest version of a key that has reached the on-disk state.
    pub(crate) fn absorb(&mut self, key: &Key, newest: &Version) {
        let Some(at) = self.find(key.as_bytes()) else { return };
        if newest.live.is_none() {
            self.ranges[at].1 = self.ranges[at].1.max(newest.mod_revision);
            return;
        }
        // Only the part before the key is kept. New keys of a queue would otherwise fill the list
        // with the spaces between them.
        self.ranges[at].0.end = Some(key.clone().into_bytes());
        if self.ranges[at].0.is_empty() {
            self.ranges.remove(at);
        }
    }

    /// Returns the parts of a range that may have keys at a revision.
    pub(crate) fn remainder(
        &self,
        range: &KeyRange,
        order: ScanOrder,
        at: Revision,
    ) -> Vec<KeyRange> {
        let (mut parts, mut start) = (Vec::new(), Some(range.start.clone()));
        let later = self.ranges[self.first_after(&range.start)..].iter();
        for (deleted, _) in later.take_while(|it| it.0.overlaps(range)).filter(|it| it.1 <= at) {
            parts.extend(start.map(|start| KeyRange::half_open(start, deleted.start.clone())));
            start = deleted.end.clone();
        }
        parts.extend(start.map(|start| KeyRange { start, end: range.end.clone() }));
        parts.retain(|part| !part.is_empty());
        if order == ScanOrder::Reverse {
            parts.reverse();
        }
        parts
    }
}
