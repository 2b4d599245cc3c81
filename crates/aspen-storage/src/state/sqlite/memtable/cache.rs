//! The cache of newest versions in the on-disk state.
//!
//! It keeps whole versions for point reads, and summaries, of which far more fit, for writes that
//! only need to know what they replace.

use std::collections::{HashMap, hash_map};

use aspen_core::Key;
use foldhash::fast::RandomState;

use crate::state::{Summary, Version};

/// What an entry costs beside its bytes: a slot, counters, allocations. Measured roughly.
const ENTRY_OVERHEAD_BYTES: usize = 160;

/// The same for a summary, which has no allocation but its key's.
const SUMMARY_OVERHEAD_BYTES: usize = 120;

/// A map with a hash that is faster than the standard one; its order is never observed.
type Map<K> = HashMap<Key, K, RandomState>;

/// What a cache keeps for a key.
pub(crate) trait CacheEntry {
    /// What an entry counts against the limit.
    fn entry_bytes(&self, key_bytes: usize) -> usize;
}

impl CacheEntry for Version {
    fn entry_bytes(&self, key_bytes: usize) -> usize {
        let value_bytes = self.live.as_ref().map_or(0, |live| live.value.len());
        key_bytes + value_bytes + ENTRY_OVERHEAD_BYTES
    }
}

impl From<&Version> for Version {
    fn from(version: &Version) -> Self {
        version.clone()
    }
}

impl CacheEntry for Summary {
    fn entry_bytes(&self, key_bytes: usize) -> usize {
        key_bytes + SUMMARY_OVERHEAD_BYTES
    }
}

/// A bounded cache in two generations. New entries go to the young one; when it is full it becomes
/// the old one, and the previous old one is evicted, two entries with each new one: freeing all at
/// once takes milliseconds, for which the lock would be held.
///
/// An entry is of the newest version of its key in the on-disk state, or is shadowed by a newer one
/// in the memtable. The flush thread keeps it so: before the memtable lets a layer go, its versions
/// are here, or its keys are not.
#[derive(Debug)]
pub(crate) struct VersionCache<K> {
    young: Map<K>,
    old: Map<K>,
    evicted: Option<hash_map::IntoIter<Key, K>>,
    young_bytes: usize,
    /// An upper bound: removals are not subtracted.
    old_bytes: usize,
    bytes_max: usize,
}

impl<K: CacheEntry> VersionCache<K> {
    /// An empty cache of at most `bytes_max` bytes; 0 keeps nothing.
    pub(crate) fn new(bytes_max: usize) -> Self {
        let (young, old) = (Map::default(), Map::default());
        Self { young, old, evicted: None, young_bytes: 0, old_bytes: 0, bytes_max }
    }

    /// Changes the limit. A cache that exceeds it is emptied, and returns its contents.
    pub(super) fn resize(&mut self, bytes_max: usize) -> Option<Self> {
        self.bytes_max = bytes_max;
        let is_too_large = self.young_bytes.max(self.old_bytes) > bytes_max / 2;
        is_too_large.then(|| std::mem::replace(self, Self::new(bytes_max)))
    }

    pub(crate) fn get(&self, key: &Key) -> Option<&K> {
        self.young.get(key).or_else(|| self.old.get(key))
    }

    /// Adds the entry of a key's newest version.
    pub(crate) fn insert(&mut self, key: Key, kept: K) {
        let bytes = kept.entry_bytes(key.as_bytes().len());
        self.remove_young(&key);
        if bytes > self.bytes_max / 2 {
            // Too long to keep; an older version must not stay in its place.
            self.old.remove(&key);
            return;
        }
        if self.young_bytes + bytes > self.bytes_max / 2 {
            self.begin_generation();
        }
        self.free_evicted();
        self.young.insert(key, kept);
        self.young_bytes += bytes;
    }

    pub(crate) fn remove(&mut self, key: &Key) {
        self.remove_young(key);
        self.old.remove(key);
    }

    fn remove_young(&mut self, key: &Key) {
        if let Some(removed) = self.young.remove(key) {
            self.young_bytes -= removed.entry_bytes(key.as_bytes().len());
            debug_assert_eq!(self.young.is_empty(), self.young_bytes == 0);
        }
    }

    /// The next generation will be as large as this one, so it is allocated at that size.
    fn begin_generation(&mut self) {
        let young = Map::with_capacity_and_hasher(self.young.len(), RandomState::default());
        let old = std::mem::replace(&mut self.young, young);
        self.evicted = Some(std::mem::replace(&mut self.old, old).into_iter());
        self.old_bytes = std::mem::take(&mut self.young_bytes);
    }

    /// Frees two of the evicted entries.
    fn free_evicted(&mut self) {
        if self.evicted.as_mut().is_some_and(|entries| entries.take(2).count() < 2) {
            self.evicted = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use aspen_core::{Revision, Value};

    use super::*;
    use crate::state::Live;

    fn key(number: usize) -> Key {
        Key::new(format!("k{number:04}")).unwrap()
    }

    fn version(revision: u64, len: usize) -> Version {
        let value = Value::new(vec![0; len]).unwrap();
        let create_revision = Revision::new(1);
        let live = Some(Live { value, version: 1, create_revision, lease: None });
        Version { mod_revision: Revision::new(revision), live }
    }

    #[test]
    fn a_full_cache_forgets_what_was_kept_longest_ago() {
        let mut warm = VersionCache::<Version>::new(10_000);
        for number in 0..100 {
            warm.insert(key(number), version(number as u64 + 1, 100));
        }
        assert!(warm.get(&key(0)).is_none());
        assert!(warm.get(&key(99)).is_some());
        assert!(warm.young.len() + warm.old.len() <= 10_000 / 100);
    }

    #[test]
    fn a_newer_version_replaces_an_older_one_in_either_generation() {
        let mut warm = VersionCache::<Version>::new(2_000);
        warm.insert(key(0), version(1, 100));
        for number in 1..5 {
            warm.insert(key(number), version(2, 100));
        }
        warm.insert(key(0), version(9, 100));
        assert_eq!(warm.get(&key(0)).map(|it| it.mod_revision), Some(Revision::new(9)));
    }

    #[test]
    fn entries_that_grow_stay_within_the_bound() {
        let mut warm = VersionCache::<Version>::new(20_000);
        for (revision, len) in [(1, 0), (2, 4_000)] {
            for number in 0..40 {
                warm.insert(key(number), version(revision, len));
            }
        }
        let kept = warm.young.values().chain(warm.old.values());
        let bytes: usize = kept.map(|version| version.entry_bytes(5)).sum();
        assert!(bytes <= 20_000, "{bytes}");
    }

    #[test]
    fn a_resize_empties_only_a_cache_that_is_too_large() {
        let mut warm = VersionCache::<Version>::new(2_000);
        (0..4).for_each(|number| warm.insert(key(number), version(1, 100)));
        assert!(warm.resize(1_800).is_none() && warm.get(&key(0)).is_some());
        assert!(warm.resize(1_000).is_some() && warm.get(&key(0)).is_none());
    }

    #[test]
    fn more_summaries_than_versions_fit() {
        let (mut versions, mut summaries) =
            (VersionCache::<Version>::new(20_000), VersionCache::<Summary>::new(20_000));
        for number in 0..100 {
            versions.insert(key(number), version(1, 1_000));
            summaries.insert(key(number), Summary::from(&version(number as u64 + 1, 1_000)));
        }
        assert!(versions.get(&key(50)).is_none());
        let summary = summaries.get(&key(50)).unwrap();
        assert_eq!(
            (summary.mod_revision, summary.live),
            (Revision::new(51), Some((1, Revision::new(1))))
        );
    }

    #[test]
    fn a_version_too_long_to_keep_leaves_no_older_one_behind() {
        let mut warm = VersionCache::<Version>::new(2_000);
        warm.insert(key(0), version(1, 100));
        warm.insert(key(0), version(2, 5_000));
        assert!(warm.get(&key(0)).is_none());
    }
}
