//! The division of `memory_bytes_max` among the groups that a node holds.
//!
//! Every node has a budget. If the setting is 0, it follows the machine, and the node is *frugal*:
//! it shares the machine with a program, so its caches take only what its memtables call for.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, LazyLock, Weak};

use aspen_core::GroupId;
use aspen_storage::state::{MemoryLimits, SqliteStateMachine, StateFormat};
use aspen_storage::{StateError, StateOptions};
use parking_lot::Mutex;

use crate::disk::data_dir::state_options;
use crate::process::config::machine_memory::default_budget;

/// The memory of the log's file and of the meta group.
const RESERVED_BYTES: usize = 16 * 1024 * 1024;

/// The most memory for log entries, and twice that of a frugal node. They are needed only until
/// they are replicated and applied.
const ENTRY_BYTES: usize = 128 * 1024 * 1024;

/// The budget on a system that does not tell its memory.
const FALLBACK_BYTES: usize = 1024 * 1024 * 1024;

/// What a lease takes on its leader, which any replica may become.
const LEASE_BYTES: usize = 256;

/// A node's memory, which is divided again whenever a group opens or closes.
pub(crate) struct NodeMemory {
    bytes_max: usize,
    is_frugal: bool,
    head_bytes_max: usize,
    groups: Mutex<BTreeMap<GroupId, SizedState>>,
}

struct SizedState {
    state: Weak<SqliteStateMachine>,
    /// Fixed while the state is open.
    page_cache_bytes: usize,
}

/// Returns the budget that a value of the setting stands for.
pub(super) fn budget(memory_bytes_max: usize) -> usize {
    static OF_MACHINE: LazyLock<usize> =
        LazyLock::new(|| default_budget(1).unwrap_or(FALLBACK_BYTES));
    if memory_bytes_max == 0 { *OF_MACHINE } else { memory_bytes_max }
}

impl NodeMemory {
    pub(crate) fn new(memory_bytes_max: usize, head_bytes_max: usize) -> Arc<Self> {
        let (bytes_max, is_frugal) = (budget(memory_bytes_max), memory_bytes_max == 0);
        Arc::new(Self { bytes_max, is_frugal, head_bytes_max, groups: Mutex::default() })
    }

    pub(super) fn entry_bytes(&self) -> usize {
        (self.bytes_max / 8).min(if self.is_frugal { ENTRY_BYTES / 2 } else { ENTRY_BYTES })
    }

    /// Leases may take as much again as the budget.
    pub(super) fn leases_max(&self) -> Option<usize> {
        Some(self.bytes_max / LEASE_BYTES)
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
        let bytes_max = self.bytes_max / 8 / shards;
        let divisor = page_cache_bytes(&options).div_ceil(bytes_max);
        options.writer_cache_bytes /= divisor;
        options.reader_cache_bytes /= divisor;
        options
    }

    fn divide(&self) {
        let groups = self.groups.lock();
        for (group, sized) in groups.iter() {
            let Some(state) = sized.state.upgrade() else { continue };
            state.set_memory_limits(self.limits(*group, &groups));
        }
    }

    fn limits(&self, group: GroupId, groups: &BTreeMap<GroupId, SizedState>) -> MemoryLimits {
        let StateOptions { head_bytes_max, warm_bytes_max, summary_bytes_max, .. } =
            state_options(group, self.head_bytes_max, shard_count(groups));
        let frugal =
            head_bytes_max.saturating_mul(3).saturating_add(warm_bytes_max + summary_bytes_max);
        let share = self.share(group, groups);
        MemoryLimits::within(if self.is_frugal { share.min(frugal) } else { share }, head_bytes_max)
    }

    /// Returns a group's bytes. The etcd keyspace cannot be sharded, so it gets as many as all
    /// shards together.
    fn share(&self, group: GroupId, groups: &BTreeMap<GroupId, SizedState>) -> usize {
        let page_caches: usize = groups.values().map(|sized| sized.page_cache_bytes).sum();
        let free = self.bytes_max.saturating_sub(RESERVED_BYTES + self.entry_bytes() + page_caches);
        let shards = shard_count(groups);
        let keyspaces = usize::from(shards > 0) + usize::from(groups.contains_key(&GroupId::ETCD));
        free / keyspaces / if group == GroupId::ETCD { 1 } else { shards }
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
    use crate::disk::data_dir::sibling_count;

    #[test]
    fn a_frugal_node_stays_small_on_a_large_machine_and_fits_a_small_one() {
        let shard = GroupId::of_generation(0, ShardId::new(0)).unwrap();
        let groups = [(shard, SizedState { state: Weak::new(), page_cache_bytes: 8 << 20 })].into();
        for (bytes_max, entry_mib, group_mib) in [(64 << 30, 64, 96), (64 << 20, 8, 32)] {
            let (head_bytes_max, none) = (HEAD_BYTES_DEFAULT, Mutex::default());
            let memory = NodeMemory { bytes_max, is_frugal: true, head_bytes_max, groups: none };
            assert_eq!(memory.entry_bytes(), entry_mib << 20);
            let expected = MemoryLimits::within(group_mib << 20, head_bytes_max);
            assert_eq!(memory.limits(shard, &groups), expected);
        }
    }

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
                let share = |group: &GroupId| memory.share(*group, &groups);
                used += held.iter().map(share).sum::<usize>();
                assert!((budget - 1024..=budget).contains(&used), "{used}: {old} to {new} shards");
                assert!(share(&GroupId::ETCD) >= budget / 8);
            }
        }
    }
}
