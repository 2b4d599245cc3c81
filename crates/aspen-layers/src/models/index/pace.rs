//! Adaptive step sizes and pauses of background work.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::pacing::{Clients, Throttle};
use aspen_txn::Database;

/// Indexing a record costs about as much as copying this many bytes.
const RECORD_COST_BYTES: usize = 500;

/// The number of records or entries in the first step, and the least to which slow steps shrink: if
/// so few take long, the time is spent on round trips, and smaller steps would need more of them.
/// Conflicts shrink steps further.
const FIRST: usize = 256;

/// The largest step. Each record takes at least one operation of the transaction.
const STEP_MAX: usize = 3_000;

/// The target duration of a step: short compared with a client's timeout, long compared with a
/// round trip. Longer steps conflict with more writes.
const STEP_TARGET: Duration = Duration::from_millis(100);

/// Adapts the size of steps: they grow until they take the target duration, and halve when they
/// conflict with writes.
pub(crate) struct Pace {
    size: usize,
    size_max: usize,
    /// Made after the first step that has records, so that empty collections need none.
    throttle: Option<Arc<Throttle>>,
}

impl Default for Pace {
    fn default() -> Self {
        Self { size: FIRST, size_max: STEP_MAX, throttle: None }
    }
}

impl Pace {
    /// Limits the size of steps.
    pub(crate) fn limit(&mut self, size_max: usize) {
        self.size_max = size_max.clamp(1, STEP_MAX);
        self.size = self.size.min(self.size_max);
    }

    /// Limits only the next step.
    pub(crate) fn shrink_to(&mut self, size: usize) {
        self.size = self.size.min(size.max(1));
    }

    /// The size of the next step.
    pub(crate) fn size(&self) -> usize {
        self.size
    }

    /// Records a finished step.
    pub(crate) fn done(&mut self, count: usize, took: Duration) {
        // The duration of a step that is far from full says little.
        if count * 2 < self.size {
            return;
        }
        self.size = match took {
            _ if self.size < FIRST => (self.size * 2).min(self.size_max),
            took if took > STEP_TARGET => (self.size / 2).max(FIRST),
            took if took * 2 < STEP_TARGET => (self.size * 2).min(self.size_max),
            _ => self.size,
        };
    }

    /// Waits after a step while other clients' requests are slow.
    pub(crate) async fn yield_to_clients(&mut self, database: &Database, records: usize) {
        if self.throttle.is_none() && records > 0 {
            let store = database.store().clone();
            self.throttle = Some(Throttle::yielding_to(store, Clients::Others).await);
        }
        if let Some(throttle) = self.throttle.clone() {
            self.shrink_to(throttle.step_bytes() / RECORD_COST_BYTES);
            throttle.wait(records * RECORD_COST_BYTES).await;
        }
    }

    /// Records a step that conflicted with a write, or failed for another temporary reason.
    pub(crate) fn failed(&mut self) {
        self.size = (self.size / 2).max(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_grow_to_their_time_and_shrink_with_conflicts() {
        let mut pace = Pace::default();
        for _ in 0..10 {
            let took = Duration::from_micros(pace.size() as u64);
            pace.done(pace.size(), took);
        }
        assert_eq!(pace.size(), STEP_MAX);
        pace.done(STEP_MAX, STEP_TARGET * 2);
        assert_eq!(pace.size(), STEP_MAX / 2);
        pace.failed();
        assert_eq!(pace.size(), STEP_MAX / 4);
        for _ in 0..20 {
            pace.failed();
        }
        assert_eq!(pace.size(), 1);
    }
}
