//! The memory limits of the memtable, which can change while the state machine runs.

use parking_lot::RwLockWriteGuard;

use super::cache;
use crate::state::sqlite::SqliteStateMachine;
use crate::state::sqlite::core::StateCore;
use crate::state::sqlite::disk::keys::KeyRuns;
use crate::state::{HEAD_BYTES_MIN, StateOptions};

/// The limit of a group's cached versions; summaries get half as much. Their hash tables grow under
/// the memtable's lock, so larger ones would stall requests.
const WARM_BYTES_MAX: usize = 256 * 1024 * 1024;

/// The bytes of blocks that are evicted under one acquisition of the lock.
const EVICTION_STEP_BYTES: usize = 4 * 1024 * 1024;

/// The sizes of a state machine's memtable and caches, without SQLite's page caches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub struct MemoryLimits {
    head_bytes: usize,
    /// Shared by the layers of the memtable, the cache of the runs and the block cache.
    pub(super) shared_bytes: usize,
    pub(super) warm_bytes: usize,
    pub(super) summary_bytes: usize,
}

impl MemoryLimits {
    /// Divides `bytes` among the caches and a memtable of at most `head_bytes_max`. The memtable is
    /// never smaller than [`HEAD_BYTES_MIN`].
    pub fn within(bytes: usize, head_bytes_max: usize) -> Self {
        let warm_bytes = (bytes / 6).min(WARM_BYTES_MAX);
        let summary_bytes = warm_bytes / 2;
        Self {
            head_bytes: head_bytes_max.min(bytes / 4).max(HEAD_BYTES_MIN),
            shared_bytes: bytes - warm_bytes - summary_bytes,
            warm_bytes,
            summary_bytes,
        }
    }

    pub(crate) fn key_runs(self) -> KeyRuns {
        let keys = KeyRuns::new();
        self.limit_runs(&keys);
        keys
    }

    /// The runs may cache most of what two full layers leave. The rest covers the allocator's
    /// rounding and free pages, which are large for entries of many sizes, merges and undo rows.
    fn limit_runs(self, keys: &KeyRuns) {
        keys.0.set_cache_bytes(self.left_by_layers() / 4 * 3);
    }

    fn left_by_layers(self) -> usize {
        self.shared_bytes.saturating_sub(self.head_bytes.saturating_mul(2))
    }

    /// Returns how many bytes of undo rows a flush may hold.
    pub(crate) fn undo_bytes(self) -> usize {
        (self.left_by_layers() / 4).clamp(HEAD_BYTES_MIN / 4, self.head_bytes)
    }
}

impl From<&StateOptions> for MemoryLimits {
    fn from(options: &StateOptions) -> Self {
        Self {
            head_bytes: options.head_bytes_max,
            shared_bytes: options.head_bytes_max.saturating_mul(3),
            warm_bytes: options.warm_bytes_max,
            summary_bytes: options.summary_bytes_max,
        }
    }
}

impl StateCore {
    /// Returns the size at which the active layer is frozen.
    pub(crate) fn head_bytes_max(&self) -> usize {
        self.limits.lock().head_bytes
    }
}

impl SqliteStateMachine {
    /// Replaces the limits of the [`StateOptions`], and blocks while the caches shrink. A memtable
    /// that is now too large shrinks with its next flush.
    #[doc(hidden)]
    pub fn set_memory_limits(&self, limits: MemoryLimits) {
        // Evictions take a while, so they come before the lock. A new generation may come between.
        limits.limit_runs(&self.core.disk().keys);
        let mut memtable = self.core.memtable.write();
        while memtable.blocks.bytes() > limits.shared_bytes.saturating_add(EVICTION_STEP_BYTES) {
            memtable.shared_bytes_max = memtable.blocks.bytes() - EVICTION_STEP_BYTES;
            memtable.trim_blocks();
            RwLockWriteGuard::bump(&mut memtable);
        }
        *self.core.limits.lock() = limits;
        memtable.shared_bytes_max = limits.shared_bytes;
        limits.limit_runs(&memtable.keys);
        memtable.trim_blocks();
        let evicted = (
            cache::resize(&mut memtable.warm, limits.warm_bytes),
            cache::resize(&mut memtable.summaries, limits.summary_bytes),
        );
        // Freeing a large cache takes a while, so it happens outside the lock.
        drop(memtable);
        drop(evicted);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_budget_is_used_up_and_never_exceeded() {
        let options = StateOptions::default();
        let within = |bytes| MemoryLimits::within(bytes, options.head_bytes_max);
        assert_eq!(within(96 << 20), (&options).into());
        for bytes in [1 << 20, 1 << 30, usize::MAX] {
            let MemoryLimits { head_bytes, shared_bytes, warm_bytes, summary_bytes } =
                within(bytes);
            assert_eq!(shared_bytes + warm_bytes + summary_bytes, bytes);
            assert!(2 * head_bytes < shared_bytes && head_bytes <= options.head_bytes_max);
        }
    }
}
