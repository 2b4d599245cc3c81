//! An index that finds the ranges that contain a key.

use std::collections::btree_map::{BTreeMap, Entry};

use bytes::Bytes;

use crate::{Key, KeyRange};

/// Values with possibly overlapping key ranges, such as watches.
///
/// A lookup examines only the ranges whose [common prefix](KeyRange::common_prefix) the key has.
#[derive(Debug)]
pub struct RangeIndex<V> {
    by_prefix_len: BTreeMap<usize, ByPrefix<V>>,
}

type ByPrefix<V> = BTreeMap<(Bytes, u64), (KeyRange, V)>;

impl<V> Default for RangeIndex<V> {
    fn default() -> Self {
        Self { by_prefix_len: BTreeMap::new() }
    }
}

impl<V> RangeIndex<V> {
    /// Adds a value. `token` must be unique in the index.
    pub fn insert(&mut self, token: u64, range: KeyRange, value: V) {
        let prefix = range.common_prefix();
        self.by_prefix_len.entry(prefix.len()).or_default().insert((prefix, token), (range, value));
    }

    /// Removes the value that was inserted with this token and range.
    pub fn remove(&mut self, token: u64, range: &KeyRange) -> Option<V> {
        let prefix = range.common_prefix();
        let Entry::Occupied(mut ranges) = self.by_prefix_len.entry(prefix.len()) else {
            return None;
        };
        let (_, value) = ranges.get_mut().remove(&(prefix, token))?;
        if ranges.get().is_empty() {
            ranges.remove();
        }
        Some(value)
    }

    /// Returns the values whose range contains the key.
    pub fn containing(&self, key: &Key) -> impl Iterator<Item = &V> {
        let lengths = self.by_prefix_len.range(..=key.as_bytes().len());
        let candidates = lengths.flat_map(|(len, ranges)| {
            let prefix = key.clone().into_bytes().slice(..*len);
            ranges.range((prefix.clone(), 0)..=(prefix, u64::MAX))
        });
        candidates.filter_map(|(_, (range, value))| range.contains(key.as_bytes()).then_some(value))
    }

    /// Returns all values.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.by_prefix_len.values().flat_map(BTreeMap::values).map(|(_, value)| value)
    }

    /// Returns whether the index has no values.
    pub fn is_empty(&self) -> bool {
        self.by_prefix_len.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn bytes() -> impl Strategy<Value = Bytes> {
        prop::collection::vec(prop::sample::select(&[0_u8, 1, 255][..]), 0..4).prop_map_into()
    }

    proptest! {
        #[test]
        fn every_key_of_a_range_has_its_prefix(
            start in bytes(),
            end in prop::option::of(bytes()),
            key in bytes(),
        ) {
            let range = KeyRange { start, end };
            prop_assert!(!range.contains(&key) || key.starts_with(&range.common_prefix()));
        }
    }
}
