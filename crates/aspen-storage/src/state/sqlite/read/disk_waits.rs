//! Detects whether lookups wait for the disk, or find their pages in the operating system's cache.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use aspen_core::runtime;

use crate::state::sqlite::core::StateCore;

/// A lookup in cached pages is quicker, and a read from a fast SSD is slower.
const DISK_LOOKUP_TIME: Duration = Duration::from_micros(70);

/// How many of the last 32 lookups must be slow. A count is not misled by a preempted thread, as an
/// average time would be.
const SLOW_LOOKUPS_MIN: u32 = 6;

/// One bit for each recent lookup, set if it was slow.
#[derive(Debug, Default)]
pub(crate) struct DiskWaits(AtomicU32);

impl DiskWaits {
    /// Runs a lookup and records its speed.
    pub(crate) fn time<T>(&self, lookup: impl FnOnce() -> T) -> T {
        let began = runtime::now();
        let found = lookup();
        self.note(runtime::elapsed(began));
        found
    }

    pub(crate) fn note(&self, took: Duration) {
        // A race loses only a sample.
        let earlier = self.0.load(Ordering::Relaxed);
        self.0.store(earlier << 1 | u32::from(took > DISK_LOOKUP_TIME), Ordering::Relaxed);
    }
}

impl StateCore {
    /// Returns whether lookups would gain from running side by side.
    pub(crate) fn waits_for_disk(&self) -> bool {
        let slow = self.disk_waits.0.load(Ordering::Relaxed).count_ones();
        (slow >= SLOW_LOOKUPS_MIN && self.is_large()) || runtime::buggify("state-cold-lookups")
    }
}
