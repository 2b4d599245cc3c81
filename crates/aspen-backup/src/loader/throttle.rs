//! The limit on the rate at which a transfer copies keys.

use std::num::NonZeroU32;
use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use parking_lot::Mutex;

/// How many microseconds of the rate one step carries. More makes the copy cheaper; less delays
/// the requests that meet a step for a shorter time.
const STEP_US: usize = 20_000;

/// Spaces the steps of all readers.
pub(crate) struct Throttle {
    mb_per_s: Mutex<Option<NonZeroU32>>,
    /// When the next step may begin.
    next: Mutex<Instant>,
}

impl Throttle {
    pub(crate) fn unlimited() -> Self {
        Self { mb_per_s: Mutex::new(None), next: Mutex::new(runtime::now()) }
    }

    /// Sets the millions of bytes of keys and values in a second; `None` lifts the limit.
    pub(crate) fn set(&self, mb_per_s: Option<NonZeroU32>) {
        *self.mb_per_s.lock() = mb_per_s;
    }

    /// The bytes with which a step is long enough.
    pub(crate) fn step_bytes(&self) -> usize {
        self.mb_per_s.lock().map_or(usize::MAX, |rate| STEP_US.saturating_mul(rate.get() as usize))
    }

    /// Waits for the turn of a step. Time that went unused is not made up for.
    pub(crate) async fn wait(&self, bytes: usize) {
        let Some(mb_per_s) = *self.mb_per_s.lock() else { return };
        let turn = self.reserve(Duration::from_micros(bytes as u64) / mb_per_s.get());
        runtime::sleep_until(turn).await;
    }

    fn reserve(&self, time: Duration) -> Instant {
        let mut next = self.next.lock();
        let turn = runtime::now().max(*next);
        *next = turn + time;
        turn
    }
}
