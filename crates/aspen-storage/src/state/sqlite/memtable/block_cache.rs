//! The cache of ranges of the on-disk state, in blocks that do not overlap.
//!
//! A block holds for every revision from its own on, below the layers of the memtable: it is
//! removed before the memtable lets go of a layer with a key in its range.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use aspen_core::{KeyRange, Revision};
use bytes::Bytes;

use super::block::Block;

/// Blocks by the start of their range. Eviction is by the clock algorithm, in the order of keys.
#[derive(Debug, Default)]
pub(crate) struct BlockCache {
    /// Each with whether it was used since the hand has passed it.
    blocks: BTreeMap<Bytes, (Block, AtomicBool)>,
    hand: Bytes,
    bytes: usize,
}

impl BlockCache {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The block that knows of a key at a revision.
    pub(crate) fn get(&self, key: &[u8], at: Revision) -> Option<&Block> {
        let (_, cached) = self.last_from(key)?;
        cached.0.ends_after(key).then(|| use_at(cached, at))?
    }

    /// The block that knows of the keys just before `end` at a revision, with its start.
    pub(crate) fn before(&self, end: &[u8], at: Revision) -> Option<(&Bytes, &Block)> {
        let (start, cached) = self.last_before(end)?;
        let reaches = cached.0.end.as_deref().is_none_or(|own| own >= end);
        Some((start, reaches.then(|| use_at(cached, at))??))
    }

    /// Like [`BlockCache::gap`], for the keys just before `end`.
    pub(crate) fn gap_before(&self, end: &[u8]) -> Option<KeyRange> {
        match self.last_before(end) {
            Some((_, (before, _))) => self.gap(before.end.as_deref().filter(|own| *own < end)?),
            None => self.gap(b""),
        }
    }

    /// The range around a key that no block covers; `None` when one covers the key.
    pub(crate) fn gap(&self, key: &[u8]) -> Option<KeyRange> {
        let start = match self.last_from(key) {
            Some((_, (before, _))) => before.end.clone().filter(|end| &end[..] <= key)?,
            None => Bytes::new(),
        };
        let after = self.blocks.range::<[u8], _>((Excluded(key), Unbounded)).next();
        Some(KeyRange { start, end: after.map(|(start, _)| start.clone()) })
    }

    /// Adds a block, unless another reader has added a part of it meanwhile.
    pub(crate) fn insert(&mut self, start: Bytes, block: Block) {
        if self.gap(&start).is_some_and(|gap| gap.end.is_none_or(|next| !block.ends_after(&next))) {
            self.bytes += start.len() + block.memory_bytes();
            self.blocks.insert(start, (block, AtomicBool::new(true)));
        }
    }

    /// Removes the block that covers a key.
    pub(crate) fn invalidate(&mut self, key: &[u8]) {
        if let Some((start, _)) = self.last_from(key).filter(|(_, (it, _))| it.ends_after(key)) {
            self.remove(&start.clone());
        }
    }

    pub(crate) fn shrink_to(&mut self, bytes_max: usize) {
        while self.bytes > bytes_max {
            let next = self.blocks.range::<[u8], _>((Excluded(&self.hand[..]), Unbounded)).next();
            let Some((start, (_, is_used))) = next.or(self.blocks.first_key_value()) else {
                return;
            };
            self.hand = start.clone();
            if !is_used.swap(false, Relaxed) {
                self.remove(&self.hand.clone());
            }
        }
    }

    fn remove(&mut self, start: &[u8]) {
        if let Some((block, _)) = self.blocks.remove(start) {
            self.bytes -= start.len() + block.memory_bytes();
        }
    }

    /// The last block that starts at or before a key.
    fn last_from(&self, key: &[u8]) -> Option<(&Bytes, &(Block, AtomicBool))> {
        self.blocks.range::<[u8], _>((Unbounded, Included(key))).next_back()
    }

    fn last_before(&self, key: &[u8]) -> Option<(&Bytes, &(Block, AtomicBool))> {
        self.blocks.range::<[u8], _>((Unbounded, Excluded(key))).next_back()
    }
}

/// Marks a block as used, if it holds at a revision.
fn use_at((block, is_used): &(Block, AtomicBool), at: Revision) -> Option<&Block> {
    // Readers on other cores share the cache line as long as nobody writes to it.
    if at >= block.revision && !is_used.load(Relaxed) {
        is_used.store(true, Relaxed);
    }
    (at >= block.revision).then_some(block)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::sqlite::memtable::block::BlockBuilder;

    const AT: Revision = Revision::new(5);

    fn cache(ranges: &[(&'static str, &'static str)]) -> BlockCache {
        let mut cache = BlockCache::default();
        for (start, end) in ranges {
            cache.insert((*start).into(), BlockBuilder::default().finish(Some((*end).into()), AT));
        }
        cache
    }

    fn covered(cache: &BlockCache) -> String {
        (b'a'..=b'z').filter(|key| cache.gap(&[*key]).is_none()).map(char::from).collect()
    }

    #[test]
    fn blocks_never_overlap_and_go_as_a_whole() {
        let mut cache = cache(&[("c", "f"), ("a", "d"), ("e", "h"), ("b", "c"), ("k", "m")]);
        assert_eq!(covered(&cache), "bcdekl");
        assert_eq!(cache.gap(b"f"), Some(KeyRange::half_open("f", "k")));
        assert!(cache.get(b"c", Revision::new(4)).is_none());
        cache.invalidate(b"m");
        cache.invalidate(b"d");
        assert_eq!(covered(&cache), "bkl");
    }

    #[test]
    fn blocks_in_use_are_evicted_last() {
        let mut cache = cache(&[("a", "b"), ("b", "c"), ("c", "d")]);
        cache.shrink_to(cache.bytes() - 1);
        assert!(cache.get(b"b", AT).is_some());
        cache.shrink_to(cache.bytes() - 1);
        assert_eq!(covered(&cache), "b");
        cache.shrink_to(0);
        assert_eq!((covered(&cache), cache.bytes()), (String::new(), 0));
    }
}
