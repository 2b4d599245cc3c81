//! The division of a node's memory for log entries among its groups.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::adapter::apply_backlog::ApplyBacklog;
use crate::adapter::entry_cache::EntryCache;

/// A limit that all groups share equally: half for their caches, and half for their backlogs.
#[derive(Clone, Default)]
pub(crate) struct EntryMemory(Arc<Mutex<EntryPool>>);

#[derive(Default)]
struct EntryPool {
    bytes_max: Option<usize>,
    groups: Vec<(Arc<Mutex<EntryCache>>, Arc<ApplyBacklog>)>,
}

/// A group's part of the limit, which goes back to the other groups when it is dropped.
pub(crate) struct EntryShare {
    memory: EntryMemory,
    cache: Arc<Mutex<EntryCache>>,
}

impl EntryMemory {
    pub(crate) fn set_limit(&self, bytes_max: usize) {
        self.update(|pool| pool.bytes_max = Some(bytes_max));
    }

    pub(crate) fn join(
        &self,
        cache: Arc<Mutex<EntryCache>>,
        backlog: Arc<ApplyBacklog>,
    ) -> EntryShare {
        self.update(|pool| pool.groups.push((cache.clone(), backlog)));
        EntryShare { memory: self.clone(), cache }
    }

    fn update(&self, change: impl FnOnce(&mut EntryPool)) {
        let mut pool = self.0.lock();
        change(&mut pool);
        let Some(bytes_max) = pool.bytes_max else { return };
        for (cache, backlog) in &pool.groups {
            let bytes = bytes_max / 2 / pool.groups.len();
            cache.lock().set_share(bytes);
            backlog.set_share(bytes);
        }
    }
}

impl Drop for EntryShare {
    fn drop(&mut self) {
        self.memory
            .update(|pool| pool.groups.retain(|(cache, _)| !Arc::ptr_eq(cache, &self.cache)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::adapter::types::{EncodedBatch, LeaderId, LogId, RaftEntry};

    #[test]
    fn a_cache_shrinks_for_a_new_group_and_grows_when_it_has_left() {
        let memory = EntryMemory::default();
        memory.set_limit(90_000);
        let [cache, other] = [(); 2].map(|()| Arc::new(Mutex::new(EntryCache::new(1 << 20))));
        let _share = memory.join(cache.clone(), Arc::default());
        let append_ten = |first: u64| {
            cache.lock().push((first..first + 10).map(|index| RaftEntry {
                log_id: LogId::new(LeaderId { term: 1, node_id: 1 }, index),
                payload: openraft::EntryPayload::Normal(EncodedBatch::new(vec![0; 10_000].into())),
            }));
            cache.lock().set_durable(first + 10);
        };
        let cached = || (0..20).filter(|index| cache.lock().read(*index..20, 1).is_some()).count();
        append_ten(0);
        assert_eq!(cached(), 4);
        let other = memory.join(other, Arc::default());
        assert_eq!(cached(), 2);
        drop(other);
        append_ten(10);
        assert_eq!(cached(), 4);
    }
}
