//! Timer ticks that all groups of a node share.
//!
//! Tasks that woke at moments of their own, in hundreds of groups, would never let the process
//! sleep.

use std::time::Duration;

use aspen_core::runtime::{self, Instant};

/// Ticks at regular intervals, at the same moments for every copy.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SharedTimer {
    start: Instant,
}

impl SharedTimer {
    /// Counts from now.
    pub(crate) fn start() -> Self {
        Self { start: runtime::now() }
    }

    /// The next tick of those that are an interval apart: later than now, by an interval at most.
    pub(crate) fn next_tick(self, interval: Duration) -> Instant {
        let interval_us = interval.as_micros().max(1);
        let passed = runtime::now().duration_since(self.start).as_micros() / interval_us;
        let next_us = (passed + 1) * interval_us;
        self.start + Duration::from_micros(u64::try_from(next_us).unwrap_or(u64::MAX))
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn ticks_are_common_to_all_copies_and_come_within_an_interval() {
        let timer = SharedTimer::start();
        let interval = Duration::from_millis(50);
        let next = timer.next_tick(interval);
        assert!(next > runtime::now() && next <= runtime::now() + interval);
        assert_eq!((next - timer.start).as_micros() % interval.as_micros(), 0);
        runtime::sleep_until(next).await;
        assert!(timer.next_tick(interval) > next);
    }
}
