//! Index of watches by the keys that they watch.

use aspen_core::{Key, KeyRange, RangeIndex, WatchFilter, WatchId};

/// One watch.
#[derive(Clone, Debug)]
pub(super) struct Watcher {
    pub(super) range: KeyRange,
    pub(super) filter: WatchFilter,
    /// Whether it wants the state before each change.
    pub(super) previous: bool,
}

#[derive(Debug, Default)]
pub(super) struct WatchIndex {
    ranges: RangeIndex<WatchId>,
    /// Only grows, until the index is empty.
    hull: Option<KeyRange>,
}

impl WatchIndex {
    pub(super) fn insert(&mut self, id: WatchId, range: &KeyRange) {
        self.ranges.insert(id.0, range.clone(), id);
        let KeyRange { start, end } = self.hull.take().unwrap_or_else(|| range.clone());
        let end = end.zip(range.end.clone()).map(|(old, new)| old.max(new));
        self.hull = Some(KeyRange { start: start.min(range.start.clone()), end });
    }

    pub(super) fn remove(&mut self, id: WatchId, range: &KeyRange) {
        self.ranges.remove(id.0, range);
        self.hull.take_if(|_| self.ranges.is_empty());
    }

    /// The watches whose range has the key.
    pub(super) fn watching(&self, key: &Key) -> impl Iterator<Item = WatchId> {
        self.ranges.containing(key).copied()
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

    use bytes::Bytes;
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
