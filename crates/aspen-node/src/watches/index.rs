//! WatchIndex of watches by the keys that they watch.

use std::collections::btree_map::{BTreeMap, Entry};

use aspen_core::{Key, KeyRange, WatchFilter, WatchId};
use bytes::Bytes;

/// One watch.
#[derive(Clone, Debug)]
pub(super) struct Watcher {
    pub(super) range: KeyRange,
    pub(super) filter: WatchFilter,
    /// Whether it wants the state before each change.
    pub(super) previous: bool,
}

/// Watches by the prefix that all their keys share, so a lookup visits only prefixes of its key.
#[derive(Debug, Default)]
pub(super) struct WatchIndex {
    by_prefix_len: BTreeMap<usize, BTreeMap<(Bytes, WatchId), KeyRange>>,
    /// Only grows, until the index is empty.
    hull: Option<KeyRange>,
}

impl WatchIndex {
    pub(super) fn insert(&mut self, id: WatchId, range: &KeyRange) {
        let prefix = range.common_prefix();
        self.by_prefix_len.entry(prefix.len()).or_default().insert((prefix, id), range.clone());
        let KeyRange { start, end } = self.hull.take().unwrap_or_else(|| range.clone());
        let end = end.zip(range.end.clone()).map(|(old, new)| old.max(new));
        self.hull = Some(KeyRange { start: start.min(range.start.clone()), end });
    }

    pub(super) fn remove(&mut self, id: WatchId, range: &KeyRange) {
        let prefix = range.common_prefix();
        if let Entry::Occupied(mut ranges) = self.by_prefix_len.entry(prefix.len()) {
            ranges.get_mut().remove(&(prefix, id));
            if ranges.get().is_empty() {
                ranges.remove();
            }
        }
        self.hull.take_if(|_| self.by_prefix_len.is_empty());
    }

    /// The watches whose range has the key.
    pub(super) fn watching(&self, key: &Key) -> impl Iterator<Item = WatchId> {
        let candidates =
            self.by_prefix_len.range(..=key.as_bytes().len()).flat_map(|(len, ranges)| {
                let prefix = key.clone().into_bytes().slice(..*len);
                ranges.range((prefix.clone(), WatchId(0))..=(prefix, WatchId(u64::MAX)))
            });
        candidates.filter(|(_, range)| range.contains(key.as_bytes())).map(|((_, id), _)| *id)
    }

    /// Returns a range that includes all watches, or `None` if there are none.
    pub(super) fn hull(&self) -> Option<KeyRange> {
        self.hull.clone()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    fn range() -> impl Strategy<Value = KeyRange> {
        let key = proptest::collection::vec(0_u8..3, 1..3);
        let end = proptest::option::of(proptest::collection::vec(0_u8..3, 1..3));
        prop_oneof![
            (key.clone(), end).prop_map(|(start, end)| KeyRange {
                start: start.into(),
                end: end.map(Bytes::from),
            }),
            key.prop_map(|key| KeyRange::single(&Key::new(key).unwrap())),
        ]
    }

    proptest! {
        /// The index finds what looking at every range finds, and the hull holds all of it.
        #[test]
        fn it_finds_the_watches_of_a_key(
            ranges in proptest::collection::vec(range(), 0..12),
            removed in 0_usize..12,
            key in proptest::collection::vec(0_u8..3, 1..4),
        ) {
            let key = Key::new(key).unwrap();
            let mut index = WatchIndex::default();
            for (id, range) in ranges.iter().enumerate() {
                index.insert(WatchId(id as u64), range);
            }
            if let Some(range) = ranges.get(removed) {
                index.remove(WatchId(removed as u64), range);
            }
            let expected: BTreeSet<_> = ranges.iter().enumerate()
                .filter(|(id, range)| *id != removed && range.contains(key.as_bytes()))
                .map(|(id, _)| WatchId(id as u64))
                .collect();
            let found: Vec<_> = index.watching(&key).collect();
            prop_assert_eq!(found.len(), expected.len(), "each once");
            prop_assert_eq!(found.into_iter().collect::<BTreeSet<_>>(), expected.clone());
            prop_assert!(expected.is_empty() || index.hull().unwrap().contains(key.as_bytes()));
        }
    }
}
