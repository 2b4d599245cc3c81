//! A limit on the congestion window that keeps the queue at a slow link short.
//!
//! CUBIC slows down only when the link's buffer overflows. A home router may buffer seconds of
//! data, and heartbeats that wait behind it cause elections.

use std::time::{Duration, Instant};

/// The queueing delay that is tolerated, in addition to a quarter of the round trip.
const QUEUE_DELAY_MAX: Duration = Duration::from_millis(100);

/// The lowest limit: 33 ms at 2 Mbit/s.
const LIMIT_BYTES_MIN: u64 = 8 * 1024;

/// A delay that outlasts this many rounds is not this connection's queue: the path has changed,
/// or other traffic fills the buffer.
const DELAYED_ROUNDS_MAX: u32 = 30;

#[derive(Clone, Debug)]
pub(super) struct QueueLimit {
    pub(super) bytes: u64,
    /// The round trip without a queue.
    base: Duration,
    /// When the current run of delayed acknowledgements began, and their bytes.
    round: Option<(Instant, u64)>,
    delayed_rounds: u32,
}

impl QueueLimit {
    pub(super) fn new() -> Self {
        Self { bytes: u64::MAX, base: Duration::MAX, round: None, delayed_rounds: 0 }
    }

    pub(super) fn on_ack(
        &mut self,
        now: Instant,
        round_trip: Duration,
        bytes: u64,
        is_app_limited: bool,
    ) {
        self.base = self.base.min(round_trip);
        let tolerated = self.base + self.base / 4 + QUEUE_DELAY_MAX;
        if round_trip <= tolerated {
            (self.round, self.delayed_rounds) = (None, 0);
            if round_trip + QUEUE_DELAY_MAX / 2 <= tolerated && !is_app_limited {
                self.bytes = self.bytes.saturating_add(bytes);
            }
            return;
        }
        let (began, acked) = self.round.get_or_insert((now, 0));
        *acked += bytes;
        let elapsed = now.saturating_duration_since(*began);
        if elapsed < tolerated {
            return;
        }
        // The bytes that the link delivers within the tolerated round trip.
        let fitting = *acked as f64 * tolerated.div_duration_f64(elapsed);
        self.bytes = self.bytes.min(fitting as u64).max(LIMIT_BYTES_MIN);
        self.round = None;
        self.delayed_rounds += 1;
        if self.delayed_rounds >= DELAYED_ROUNDS_MAX {
            self.base = round_trip;
        }
    }
}

#[cfg(test)]
mod tests {
    use aspen_core::runtime;

    use super::*;

    /// Returns the limit after phases with a duration and a round trip in ms, at 250 kB/s.
    fn limit_after(phases: &[(u64, u64)]) -> u64 {
        let (mut limit, mut now) = (QueueLimit::new(), runtime::now().into_std());
        for (duration_ms, round_trip_ms) in phases {
            for _ in 0..duration_ms / 4 {
                now += Duration::from_millis(4);
                limit.on_ack(now, Duration::from_millis(*round_trip_ms), 1_000, false);
            }
        }
        limit.bytes
    }

    #[test]
    fn only_a_standing_queue_limits_the_window() {
        assert_eq!(limit_after(&[(10_000, 2_000)]), u64::MAX);
        assert_eq!(limit_after(&[(100, 1), (40, 900), (100, 1)]), u64::MAX);
        assert!((24_000..28_000).contains(&limit_after(&[(100, 1), (1_000, 400)])));
    }

    #[test]
    fn the_limit_rises_when_the_queue_is_gone_or_the_path_stays_longer() {
        assert!(limit_after(&[(100, 1), (1_000, 400), (1_000, 1)]) > 250_000);
        assert!(limit_after(&[(100, 1), (5_000, 400)]) > 250_000);
    }
}
