//! The fill of a memtable, by which it becomes due for a flush.

use std::time::Duration;

use super::checkpoint::CHECKPOINT_PAGES;
use crate::state::sqlite::checksums::page::PAGE_BYTES;
use crate::state::sqlite::core::StateCore;
use crate::state::sqlite::memtable::layers::Layer;

/// The size from which a state is large.
const LARGE_BYTES: u64 = (2 * CHECKPOINT_PAGES * PAGE_BYTES) as u64;

/// How many flush intervals a large, busy state may take to fill its memtable.
const FILL_INTERVALS_MAX: u32 = 4;

impl StateCore {
    /// Returns whether the on-disk state is too large to be rewritten by one flush.
    pub(crate) fn is_large(&self) -> bool {
        self.size.lock().used_bytes > LARGE_BYTES
    }

    /// Returns whether the timer should wait for a memtable that will soon be full. The fewer runs
    /// there are, the less often each key is merged.
    pub(super) fn is_filling(&self) -> bool {
        let memtable = self.memtable.read();
        let patience = Duration::from_millis(self.options.flush_interval_ms)
            .saturating_mul(FILL_INTERVALS_MAX);
        let (fill, age) = (self.fill(&memtable.active), self.throttle.lock().layer_age());
        self.is_large()
            && memtable.frozen.is_none()
            && fill < 1.0
            && age.div_duration_f64(patience) < fill
    }

    /// Returns how full a layer is; it is due for a flush at 1.
    pub(crate) fn fill(&self, layer: &Layer) -> f64 {
        layer.bytes() as f64 / self.head_bytes_max() as f64
    }
}
