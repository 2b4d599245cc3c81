//! Retries with exponential backoff, up to a deadline.

use std::time::Duration;

use aspen_core::runtime::{self, Instant};

/// The first and the longest pause between attempts.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// Growing pauses between attempts, up to a deadline.
pub(crate) struct RetryTimer {
    deadline: Instant,
    pause: Duration,
}

impl RetryTimer {
    /// Allows attempts until `timeout` has elapsed.
    pub(crate) fn new(timeout: Duration) -> Self {
        Self { deadline: runtime::now() + timeout, pause: PAUSE_MIN }
    }

    /// Waits, longer each time; returns whether there is time for another attempt.
    pub(crate) async fn pause(&mut self) -> bool {
        let next = runtime::now() + self.pause;
        if next >= self.deadline {
            return false;
        }
        runtime::sleep_until(next).await;
        self.pause = (self.pause * 2).min(PAUSE_MAX);
        true
    }
}
