//! The division of `memory_bytes_max` among the groups that a node holds.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Weak};

use aspen_core::GroupId;
use aspen_storage::state::{MemoryLimits, SqliteStateMachine, StateFormat};
use aspen_storage::{StateError, StateOptions};
use parking_lot::Mutex;

use crate::data_dir::state_options;

/// The memory of the log's file and of the meta group.
const RESERVED_BYTES: usize = 16 * 1024 * 1024;

/// The memory for log entries without a budget. They are needed only until they are replicated and
/// applied, so a large budget merely doubles it.
const ENTRY_BYTES_DEFAULT: usize = 64 * 1024 * 1024;

/// What a lease takes on its leader, which any replica may become.
const LEASE_BYTES: usize = 256;

/// A node's memory, which is divided again whenever a group opens or closes.
pub(crate) struct NodeMemory {
    /// `None` derives all sizes from `head_bytes_max`.
    bytes_max: Option<usize>,
    head_bytes_max: usize,
    groups: Mutex<BTreeMap<GroupId, SizedState>>,
}

struct SizedState {
    state: Weak<SqliteStateMachine>,
    /// Fixed while the state is open.
    page_cache_bytes: usize,
}

impl NodeMemory {
    pub(crate) fn new(memory_bytes_max: usize, head_bytes_max: usize) -> Arc<Self> {
        let bytes_max = (memory_bytes_max > 0).then_some(memory_bytes_max);
        Arc::new(Self { bytes_max, head_bytes_max, groups: Mutex::default() })
    }

    pub(super) fn entry_bytes(&self) -> usize {
        self.bytes_max.map_or(ENTRY_BYTES_DEFAULT, |bytes| (bytes / 8).min(2 * ENTRY_BYTES_DEFAULT))
    }

    /// Leases may take as much again as the budget.
    pub(super) fn leases_max(&self) -> Option<usize> {
        self.bytes_max.map(|bytes| bytes / LEASE_BYTES)
    }

    /// Opens the state of a group, one of `shards`, with memory from the other groups. Blocks.
    pub(super) fn open(
        &self,
        dir: &Path,
        group: GroupId,
        shards: usize,
    ) -> Result<Arc<SqliteStateMachine>, StateError> {
        let options = self.options(group, shards);
        let page_cache_bytes = page_cache_bytes(&options);
        let state =
            SqliteStateMachine::open_in_format(dir, group, options, StateFormat::SortedRuns)?;
        if group != GroupId::META {
            let sized = SizedState { state: Arc::downgrade(&state), page_cache_bytes };
            self.groups.lock().insert(group, sized);
            self.divide();
        }
        Ok(state)
    }

    /// Gives the memory of a closed group to the others. Blocks.
    pub(super) fn release(&self, group: GroupId) {
        self.groups.lock().remove(&group);
        self.divide();
    }

    /// Keeps the page caches of a generation's shards within an eighth of the budget.
    fn options(&self, group: GroupId, shards: usize) -> StateOptions {
        let mut options = state_options(group, self.head_bytes_max, shards);
        let shards =
            if [GroupId::META, GroupId::ETCD].contains(&group) { 1 } else { shards.max(1) };
        let bytes_max = self.bytes_max.unwrap_or(usize::MAX) / 8 / shards;
        let divisor = page_cache_bytes(&options).div_ceil(bytes_max);
        options.writer_cache_bytes /= divisor;
        options.reader_cache_bytes /= divisor;
        options
    }

    fn divide(&self) {
        let groups = self.groups.lock();
        let shards = shard_count(&groups);
        for (group, sized) in groups.iter() {
            let Some(state) = sized.state.upgrade() else { continue };
            let options = state_options(*group, self.head_bytes_max, shards);
            state.set_memory_limits(match self.share(*group, &groups) {
                Some(bytes) => MemoryLimits::within(bytes, options.head_bytes_max),
                None => MemoryLimits::from(&options),
            });
        }
    }

    /// Returns a group's bytes. The etcd keyspace cannot be sharded, so it gets as many as all
    /// shards together.
    fn share(&self, group: GroupId, groups: &BTreeMap<GroupId, SizedState>) -> Option<usize> {
        let page_caches: usize = groups.values().map(|sized| sized.page_cache_bytes).sum();
        let free =
            self.bytes_max?.saturating_sub(RESERVED_BYTES + self.entry_bytes() + page_caches);
        let shards = shard_count(groups);
        let keyspaces = usize::from(shards > 0) + usize::from(groups.contains_key(&GroupId::ETCD));
        Some(free / keyspaces / if group == GroupId::ETCD { 1 } else { shards })
    }
}

fn shard_count(groups: &BTreeMap<GroupId, SizedState>) -> usize {
    groups.len() - usize::from(groups.contains_key(&GroupId::ETCD))
}

/// Adds up the flush thread's, the readers', the disk readers' and the apply thread's connections.
fn page_cache_bytes(options: &StateOptions) -> usize {
    options.writer_cache_bytes + (2 * options.readers + 1) * options.reader_cache_bytes
}

#[cfg(test)]
mod tests {
    use aspen_core::ShardId;
    use aspen_storage::state::HEAD_BYTES_DEFAULT;

    use super::*;
    use crate::data_dir::sibling_count;

    #[test]
    fn both_generations_of_a_resize_and_the_etcd_keyspace_fill_the_budget() {
        let generation = |number, shards| {
            (0..shards)
                .map(move |shard| GroupId::of_generation(number, ShardId::new(shard)).unwrap())
        };
        for budget in [64 << 20, 1 << 30, 64 << 30] {
            for (old, new) in [(0, 0), (1, 0), (1, 4), (256, 1), (128, 256)] {
                let memory = NodeMemory::new(budget, HEAD_BYTES_DEFAULT);
                let shards = generation(0, old).chain(generation(1, new));
                let held: Vec<_> = shards.chain([GroupId::ETCD]).collect();
                let mut groups = BTreeMap::new();
                let mut used = RESERVED_BYTES + memory.entry_bytes();
                for group in &held {
                    let options = memory.options(*group, sibling_count(*group, &held));
                    let page_cache_bytes = page_cache_bytes(&options);
                    used += page_cache_bytes;
                    groups.insert(*group, SizedState { state: Weak::new(), page_cache_bytes });
                }
                let share = |group: &GroupId| memory.share(*group, &groups).unwrap();
                used += held.iter().map(share).sum::<usize>();
                assert!((budget - 1024..=budget).contains(&used), "{used}: {old} to {new} shards");
                assert!(share(&GroupId::ETCD) >= budget / 8);
            }
        }
    }
}
