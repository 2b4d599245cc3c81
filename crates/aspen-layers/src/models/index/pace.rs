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

/// When a record takes this many times as long as in the fastest step, the store counts as busy.
const BUSY_FACTOR: f64 = 4.0;

/// The longest pause after a step.
const REST_MAX: Duration = Duration::from_secs(1);

/// Adapts the size of steps: they grow until they take the target duration, halve when they
/// conflict with writes, and are followed by a pause of their own duration when the store is busy.
pub(crate) struct Pace {
    size: usize,
    size_max: usize,
    /// The fastest step so far, in seconds for each record. It is raised slowly over time, since
    /// the store may have grown.
    best: Option<f64>,
    /// Made after the first step that has records, so that empty collections need none.
    throttle: Option<Arc<Throttle>>,
}

impl Default for Pace {
    fn default() -> Self {
        Self { size: FIRST, size_max: STEP_MAX, best: None, throttle: None }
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

    /// Records a finished step; returns the pause before the next one.
    pub(crate) fn done(&mut self, count: usize, took: Duration) -> Duration {
        // The duration of a step that is far from full says little.
        if count * 2 < self.size {
            return Duration::ZERO;
        }
        let each = took.as_secs_f64() / count as f64;
        let best = self.best.map_or(each, |best| (best * 1.02).min(each));
        self.best = Some(best);
        self.size = match took {
            _ if self.size < FIRST => (self.size * 2).min(self.size_max),
            took if took > STEP_TARGET => (self.size / 2).max(FIRST),
            took if took * 2 < STEP_TARGET => (self.size * 2).min(self.size_max),
            _ => self.size,
        };
        match each > best * BUSY_FACTOR {
            true => took.min(REST_MAX),
            false => Duration::ZERO,
        }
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
            assert_eq!(pace.done(pace.size(), took), Duration::ZERO);
        }
        assert_eq!(pace.size(), STEP_MAX);
        pace.failed();
        assert_eq!(pace.size(), STEP_MAX / 2);
        for _ in 0..20 {
            pace.failed();
        }
        assert_eq!(pace.size(), 1);
    }

    #[test]
    fn a_step_among_others_is_followed_by_a_rest() {
        let mut pace = Pace::default();
        pace.done(256, Duration::from_millis(60));
        let took = Duration::from_millis(600);
        assert_eq!(pace.done(256, took), took);
        assert_eq!(pace.size(), 256);
        assert_eq!(pace.done(256, Duration::from_secs(60)), REST_MAX);
    }
}
