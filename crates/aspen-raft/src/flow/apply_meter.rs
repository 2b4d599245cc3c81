//! The speed at which a replica applies entries.

use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use parking_lot::Mutex;

/// How much of the time spent in `apply` the speed is averaged over.
const AVERAGED_TIME: Duration = Duration::from_millis(500);

/// How long storage counts as behind after it has delayed a call.
const DELAYED_FOR: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(crate) struct ApplyMeter(Mutex<Totals>);

#[derive(Debug, Default)]
struct Totals {
    bytes: f64,
    busy: Duration,
    delayed_at: Option<Instant>,
}

impl ApplyMeter {
    /// Records one call of `apply`.
    pub(crate) fn record(&self, len_bytes: usize, took: Duration, was_delayed: bool) {
        let mut totals = self.0.lock();
        totals.bytes += len_bytes as f64;
        totals.busy += took;
        if totals.busy > AVERAGED_TIME {
            let kept = AVERAGED_TIME.div_duration_f64(totals.busy);
            totals.bytes *= kept;
            totals.busy = AVERAGED_TIME;
        }
        if was_delayed {
            totals.delayed_at = Some(runtime::now());
        }
    }

    /// Returns the bytes per second that the replica would apply if it were never idle.
    pub(crate) fn speed(&self) -> Option<f64> {
        let totals = self.0.lock();
        (!totals.busy.is_zero()).then(|| totals.bytes / totals.busy.as_secs_f64())
    }

    /// Returns whether storage is slowing `apply` down.
    pub(crate) fn is_delayed(&self) -> bool {
        self.0.lock().delayed_at.is_some_and(|at| runtime::elapsed(at) < DELAYED_FOR)
    }
}
