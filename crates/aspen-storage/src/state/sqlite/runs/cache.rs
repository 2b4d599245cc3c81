//! The cache of indexes and of the heads of blocks. With both, a lookup reads nothing but a value.

use std::sync::Arc;

use parking_lot::Mutex;
use quick_cache::Weighter;
use quick_cache::unsync::Cache;

use super::BlockId;

/// What an entry costs beside its bytes.
const ENTRY_OVERHEAD_BYTES: u64 = 96;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    Index,
    Head,
}

#[derive(Clone)]
struct ByLength;

impl Weighter<BlockId, Arc<[u8]>> for ByLength {
    fn weight(&self, _: &BlockId, bytes: &Arc<[u8]>) -> u64 {
        bytes.len() as u64 + ENTRY_OVERHEAD_BYTES
    }
}

/// A lookup needs an index of each run, but only one head. So heads get what indexes leave, and are
/// kept apart from them, whose table then fits into the CPU's cache.
struct Parts {
    indexes: Cache<BlockId, Arc<[u8]>, ByLength>,
    heads: Cache<BlockId, Arc<[u8]>, ByLength>,
}

impl Parts {
    fn of(&mut self, part: Part) -> &mut Cache<BlockId, Arc<[u8]>, ByLength> {
        if part == Part::Index { &mut self.indexes } else { &mut self.heads }
    }

    fn limit_heads(&mut self) {
        self.heads.set_capacity(self.indexes.capacity().saturating_sub(self.indexes.weight()));
    }
}

pub(super) struct PartCache(Mutex<Parts>);

impl PartCache {
    pub(super) fn new(bytes_max: usize) -> Self {
        let cache = || Cache::with_weighter(bytes_max as u64, ByLength);
        Self(Mutex::new(Parts { indexes: cache(), heads: cache() }))
    }

    pub(super) fn bytes(&self) -> usize {
        let parts = self.0.lock();
        (parts.indexes.weight() + parts.heads.weight()) as usize
    }

    pub(super) fn resize(&self, bytes_max: usize) {
        let mut parts = self.0.lock();
        parts.indexes.set_capacity(bytes_max as u64);
        parts.limit_heads();
    }

    pub(super) fn get(&self, part: Part, id: BlockId) -> Option<Arc<[u8]>> {
        self.0.lock().of(part).get(&id).cloned()
    }

    pub(super) fn insert(&self, part: Part, id: BlockId, bytes: &[u8]) -> Arc<[u8]> {
        let (bytes, mut parts) = (Arc::<[u8]>::from(bytes), self.0.lock());
        parts.of(part).insert(id, bytes.clone());
        if part == Part::Index {
            parts.limit_heads();
        }
        bytes
    }

    pub(super) fn remove(&self, id: BlockId) {
        let mut parts = self.0.lock();
        if parts.heads.remove(&id).is_none() && parts.indexes.remove(&id).is_some() {
            parts.limit_heads();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indexes_displace_heads_and_both_stay_within_the_limit() {
        let cache = PartCache::new(10_000);
        for id in 0..300 {
            let part = if id % 10 == 0 { Part::Index } else { Part::Head };
            cache.insert(part, BlockId(id), &[0; 104]);
            assert!(cache.bytes() <= 10_000);
        }
        assert!((0..30).all(|id| cache.get(Part::Index, BlockId(id * 10)).is_some()));
        assert!(cache.bytes() > 9_000);
        cache.resize(1_000);
        assert!(cache.bytes() <= 1_000);
    }
}
