//! Progress of long removals.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Counts the keys that a removal has deleted. Clones share the count, so another task can show it.
#[derive(Clone, Debug, Default)]
pub struct RemovalProgress(Arc<AtomicU64>);

impl RemovalProgress {
    /// Returns the number of keys deleted so far.
    pub fn keys(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    #[cfg(any(feature = "indexes", feature = "time-series"))]
    pub(crate) fn add(&self, keys: usize) {
        self.0.fetch_add(keys as u64, Ordering::Relaxed);
    }
}
