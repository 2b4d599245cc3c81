//! The cache of newest versions in the on-disk state.
//!
//! It keeps whole versions for point reads, and summaries, of which far more fit, for writes that
//! only need to know what they replace.

use aspen_core::Key;
use quick_cache::Weighter;
use quick_cache::unsync::Cache;

use crate::state::{Summary, Version};

/// What an entry costs beside its bytes: a slot, counters, allocations. Measured roughly.
const ENTRY_OVERHEAD_BYTES: usize = 200;

/// The same for a summary, which has no allocation but its key's.
const SUMMARY_OVERHEAD_BYTES: usize = 160;

/// An entry is of the newest version of its key in the on-disk state, or is shadowed by a newer one
/// in the memtable. The flush thread keeps it so: before the memtable lets a layer go, its versions
/// are here, or its keys are not.
pub(crate) type VersionCache<Kept> = Cache<Key, Kept, ByBytes>;

#[derive(Clone)]
pub(crate) struct ByBytes;

impl Weighter<Key, Version> for ByBytes {
    fn weight(&self, key: &Key, version: &Version) -> u64 {
        let value_bytes = version.live.as_ref().map_or(0, |live| live.value.len());
        (key.as_bytes().len() + value_bytes + ENTRY_OVERHEAD_BYTES) as u64
    }
}

impl Weighter<Key, Summary> for ByBytes {
    fn weight(&self, key: &Key, _: &Summary) -> u64 {
        (key.as_bytes().len() + SUMMARY_OVERHEAD_BYTES) as u64
    }
}

/// Changes a cache's limit. One that exceeds it is replaced and returned, because evictions would
/// hold the memtable's lock for long and would not shrink its tables.
pub(super) fn resize<Kept>(
    cache: &mut VersionCache<Kept>,
    bytes_max: usize,
) -> Option<VersionCache<Kept>>
where
    ByBytes: Weighter<Key, Kept>,
{
    if cache.weight() > bytes_max as u64 {
        return Some(std::mem::replace(cache, Cache::with_weighter(bytes_max as u64, ByBytes)));
    }
    cache.set_capacity(bytes_max as u64);
    None
}

#[cfg(test)]
mod tests {
    use aspen_core::{Revision, Value};

    use super::*;
    use crate::state::Live;

    fn version(len: usize) -> Version {
        let (value, revision) = (Value::new(vec![0; len]).unwrap(), Revision::new(1));
        let live = Some(Live { value, version: 1, create_revision: revision, lease: None });
        Version { mod_revision: revision, live }
    }

    #[test]
    fn a_version_too_long_to_keep_leaves_no_older_one_behind() {
        let (mut warm, key) = (Cache::with_weighter(2_000, ByBytes), Key::new("k").unwrap());
        warm.insert(key.clone(), version(100));
        assert!(resize(&mut warm, 1_800).is_none() && warm.get(&key).is_some());
        warm.insert(key.clone(), version(5_000));
        assert!(warm.get(&key).is_none());
    }
}
