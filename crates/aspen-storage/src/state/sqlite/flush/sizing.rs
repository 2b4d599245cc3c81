//! The size of a memtable, measured by the pages that its flush will write.
//!
//! A flush is one transaction, so the write-ahead log must hold all of it. In a large table of
//! keys, each may lie on a page of its own, and a limit in bytes does not bound that. Sorted runs
//! need no such limit.

use std::time::Duration;

use super::checkpoint::CHECKPOINT_PAGES;
use crate::state::sqlite::body::format::StateFormat;
use crate::state::sqlite::checksums::page::PAGE_BYTES;
use crate::state::sqlite::core::StateCore;
use crate::state::sqlite::head::layers::Layer;

/// The pages that a flush should write. Larger flushes let more keys share a page.
const FLUSH_PAGES: usize = CHECKPOINT_PAGES;

/// The limits of a memtable's weight. A database with fewer pages than the upper one needs none.
pub(super) const WEIGHT_MIN: usize = FLUSH_PAGES / 4;
const WEIGHT_MAX: usize = FLUSH_PAGES * 2;

/// How many flush intervals a large, busy state may take to fill its memtable.
const FILL_INTERVALS_MAX: u32 = 4;

/// A new key may split its page, which also rewrites two siblings and their parent.
const SPLIT_PAGES: usize = 4;

/// Returns the pages that a layer changes if its keys are far apart.
pub(super) fn weight(layer: &Layer) -> usize {
    layer.keys.len() + layer.created_keys * SPLIT_PAGES
}

/// Returns the next limit, after a layer of `weight` has written `pages`. Only a layer that came
/// near the limit can raise it.
pub(super) fn next_weight_max(weight_max: usize, weight: usize, pages: usize) -> usize {
    let fitting = weight.saturating_mul(FLUSH_PAGES) / pages.max(1);
    fitting.min(weight_max.max(weight * 2)).clamp(WEIGHT_MIN, WEIGHT_MAX)
}

impl StateCore {
    /// Returns whether the body is too large to be rewritten by one flush.
    pub(crate) fn is_large(&self) -> bool {
        self.size.lock().used_bytes > (WEIGHT_MAX * PAGE_BYTES) as u64
    }

    /// Returns whether the timer should wait for a memtable that will soon be full. The fewer runs
    /// there are, the less often each key is merged.
    pub(super) fn is_filling(&self) -> bool {
        let head = self.head.read();
        let patience = Duration::from_millis(self.options.flush_interval_ms)
            .saturating_mul(FILL_INTERVALS_MAX);
        let (fill, age) = (self.fill(&head.active), self.throttle.lock().layer_age());
        let is_large = self.is_large() && head.keys.runs().is_some();
        is_large && head.frozen.is_none() && fill < 1.0 && age.div_duration_f64(patience) < fill
    }

    /// Returns how full a layer is; it is due for a flush at 1.
    pub(crate) fn fill(&self, layer: &Layer) -> f64 {
        let by_bytes = layer.bytes() as f64 / self.head_bytes_max() as f64;
        if !self.is_large() || self.format() == StateFormat::SortedRuns {
            return by_bytes;
        }
        by_bytes.max(weight(layer) as f64 / self.throttle.lock().weight_max as f64)
    }
}
