//! Exponential backoff with jitter.

use std::time::Duration;

use super::{Instant, now, random_u64, sleep_until};

/// Exponential backoff with jitter. The pause doubles each time, and the actual delay is drawn from
/// `[pause / 2, pause]`, so that callers that failed together or conflicted do not retry together.
#[derive(Debug)]
pub struct Backoff {
    next_ms: u64,
    max_ms: u64,
}

impl Backoff {
    /// Pauses from `min_ms` to `max_ms`, in milliseconds. With a `max_ms` of 0 there is no pause.
    pub fn new(min_ms: u64, max_ms: u64) -> Self {
        Self { next_ms: min_ms, max_ms }
    }

    /// The next pause.
    pub fn pause(&mut self) -> Duration {
        let pause_ms = self.next_ms.min(self.max_ms);
        self.next_ms = pause_ms.saturating_mul(2).max(1).min(self.max_ms);
        let half = pause_ms / 2;
        Duration::from_millis(half + random_u64() % (pause_ms - half + 1))
    }

    /// Sleeps for the next pause, unless that would reach `deadline`. Returns whether there is time
    /// for another attempt.
    pub async fn wait(&mut self, deadline: Instant) -> bool {
        let next = now() + self.pause();
        if next < deadline {
            sleep_until(next).await;
        }
        next < deadline
    }
}
