//! Pacing of batches that overlap, such as log entries and ReadIndex rounds.
//!
//! Each batch has a fixed cost, so requests should share one. Waiting for an earlier batch to
//! finish achieves that, but on a slow network or disk it doubles a request's latency. A further
//! batch therefore starts after a short interval, whether or not the earlier ones have finished.

use std::time::Duration;

use aspen_core::runtime::{self, Instant};

/// The shortest time between two batches, beyond the eager ones. Shorter lowers the latency on slow
/// networks; longer saves CPU time under load.
const BATCH_INTERVAL: Duration = Duration::from_millis(1);

/// Decides when the next batch may start.
#[derive(Debug)]
pub(crate) struct Pacer {
    eager: usize,
    max: usize,
    next_start: Instant,
}

impl Pacer {
    /// Allows `max` batches in flight, of which the first `eager` start without delay.
    pub(crate) fn new(eager: usize, max: usize) -> Self {
        Self { eager, max, next_start: runtime::now() }
    }

    /// Waits until a batch may start beside `in_flight` others, and counts it as started. Never
    /// returns at the limit. Cancel-safe.
    pub(crate) async fn start(&mut self, in_flight: usize) {
        if in_flight >= self.max {
            return std::future::pending().await;
        }
        if in_flight >= self.eager && runtime::now() < self.next_start {
            runtime::sleep_until(self.next_start).await;
        }
        self.next_start = runtime::now() + BATCH_INTERVAL;
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn eager_batches_start_at_once_and_none_starts_at_the_limit() {
        let mut pacer = Pacer::new(2, 3);
        pacer.next_start += Duration::from_secs(3_600);
        assert!(pacer.start(2).now_or_never().is_none());
        assert!(pacer.start(1).now_or_never().is_some());
        pacer.start(2).await;
        pacer.next_start = runtime::now();
        assert!(pacer.start(3).now_or_never().is_none());
    }
}
