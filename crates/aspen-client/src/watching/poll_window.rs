//! Poll window: the number of polls that a watch session keeps in flight.
//!
//! With one poll, a change that follows a response waits up to a round trip for the next poll. A
//! busy session therefore queues further polls at its node. An idle or nearby one keeps one.

use std::time::Duration;

/// How many polls all sessions of a client may have queued. The transport limits the calls that
/// wait at a node, and other requests need some of them.
pub(crate) const QUEUED_POLLS_MAX: usize = 128;

/// How many polls one session keeps in flight at most.
const WINDOW_POLLS_MAX: usize = 64;

/// A session gets one more poll for each such part of its round trip: about one per log entry.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The bytes that a session's responses in flight should not exceed, judging by the last one.
const WINDOW_BYTES: usize = 4 * 1024 * 1024;

#[derive(Debug)]
pub(super) struct PollWindow {
    size: usize,
    /// The duration of the fastest call so far.
    round_trip: Duration,
    /// Whether the node has agreed to queue polls.
    queues: bool,
}

impl PollWindow {
    pub(super) fn new() -> Self {
        Self { size: 1, round_trip: Duration::MAX, queues: false }
    }

    /// Returns how many polls should be in flight.
    pub(super) fn size(&self) -> usize {
        if self.queues { self.size } else { 1 }
    }

    /// Returns whether to ask the node to queue polls.
    pub(super) fn wants_queue(&self) -> bool {
        !self.queues && self.size > 1
    }

    /// Records that the node has agreed to queue polls, in a call that took this long.
    pub(super) fn enable_queue(&mut self, took: Duration) {
        self.queues = true;
        self.round_trip = self.round_trip.min(took);
    }

    /// Grows the window after a response with events, and closes it after one without.
    pub(super) fn record(&mut self, took: Duration, event_bytes: usize) {
        self.round_trip = self.round_trip.min(took);
        let by_time = 1 + self.round_trip.div_duration_f32(POLL_INTERVAL) as usize;
        let by_bytes = WINDOW_BYTES.checked_div(event_bytes).unwrap_or(1);
        self.size = (self.size + 1).min(by_time).min(by_bytes).clamp(1, WINDOW_POLLS_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn busy(round_trip: Duration, event_bytes: usize) -> PollWindow {
        let mut window = PollWindow::new();
        (0..100).for_each(|_| window.record(Duration::from_secs(1), event_bytes));
        assert_eq!((window.size(), window.wants_queue()), (1, true));
        window.enable_queue(round_trip);
        window.record(Duration::from_secs(1), event_bytes);
        window
    }

    #[test]
    fn the_window_follows_the_round_trip_within_its_limits() {
        assert_eq!(busy(Duration::from_micros(300), 100).size(), 1);
        assert_eq!(busy(Duration::from_micros(10_500), 100).size(), 11);
        assert_eq!(busy(Duration::from_millis(300), 100).size(), WINDOW_POLLS_MAX);
        assert_eq!(busy(Duration::from_millis(300), WINDOW_BYTES / 4).size(), 4);
    }

    #[test]
    fn an_idle_session_keeps_one_poll() {
        let mut window = busy(Duration::from_millis(50), 100);
        window.record(Duration::from_secs(10), 0);
        assert_eq!(window.size(), 1);
    }
}
