//! Tells random packet loss from congestion.
//!
//! CUBIC shrinks its window at every loss, which limits a long path that loses 1 % of its packets
//! to a few Mbit/s. Like BBR, Aspen tolerates a little loss while no queue builds up.

use std::time::Duration;

/// The share of the delivered bytes that may be lost. A link with a short buffer, which overflows
/// without delaying anything, soon exceeds it.
const LOSS_PERCENT_MAX: u64 = 2;

/// The largest burst of losses that is tolerated.
const BURST_BYTES_MAX: u64 = 32_000;

/// With a longer queue, a loss is taken for its overflow.
const CLEAR_DELAY_MAX: Duration = Duration::from_millis(15);

/// On a shorter path, the window recovers quickly anyway.
const ROUND_TRIP_MIN: Duration = Duration::from_millis(5);

#[derive(Clone, Debug)]
pub(super) struct RandomLoss {
    allowed_bytes: u64,
    is_long_and_clear: bool,
}

impl RandomLoss {
    pub(super) fn new() -> Self {
        Self { allowed_bytes: BURST_BYTES_MAX, is_long_and_clear: false }
    }

    pub(super) fn on_ack(&mut self, bytes: u64, round_trip: Duration, shortest: Duration) {
        self.allowed_bytes =
            BURST_BYTES_MAX.min(self.allowed_bytes + bytes * LOSS_PERCENT_MAX / 100);
        self.is_long_and_clear =
            shortest >= ROUND_TRIP_MIN && round_trip < shortest + CLEAR_DELAY_MAX;
    }

    /// Counts a loss, and returns whether the window may keep its size.
    pub(super) fn tolerates(&mut self, lost_bytes: u64) -> bool {
        let is_allowed = lost_bytes <= self.allowed_bytes;
        self.allowed_bytes = self.allowed_bytes.saturating_sub(lost_bytes);
        is_allowed && self.is_long_and_clear
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many of 1,000 losses are tolerated, with `packets` delivered before each.
    fn tolerated(packets: u64, round_trip_ms: u64, shortest_ms: u64) -> usize {
        let [round_trip, shortest] = [round_trip_ms, shortest_ms].map(Duration::from_millis);
        let mut loss = RandomLoss::new();
        let tolerates = |_: &u32| {
            loss.on_ack(packets * 1_200, round_trip, shortest);
            loss.tolerates(1_200)
        };
        (0..1_000).filter(tolerates).count()
    }

    #[test]
    fn only_light_loss_on_a_long_path_without_a_queue_is_tolerated() {
        assert_eq!(tolerated(100, 32, 30), 1_000);
        assert!(tolerated(20, 32, 30) < 50);
        assert_eq!(tolerated(100, 60, 30), 0);
        assert_eq!(tolerated(100, 1, 1), 0);
    }
}
