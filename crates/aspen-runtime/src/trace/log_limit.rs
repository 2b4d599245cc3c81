//! A bound on the rate of log lines that clients can cause.

use std::time::Duration;

use parking_lot::Mutex;

use crate::Instant;

const WINDOW: Duration = Duration::from_secs(10);
const WINDOW_LINES_MAX: u64 = 100;

/// Admits 100 log lines in 10 seconds.
#[derive(Debug, Default)]
pub struct LogLimit(Mutex<Option<(Instant, u64)>>);

impl LogLimit {
    /// Returns `None` to suppress a line, or else how many were suppressed just before it.
    pub fn admit(&self) -> Option<u64> {
        let (mut window, now) = (self.0.lock(), crate::now());
        let ended = window.take_if(|(began, _)| now.saturating_duration_since(*began) >= WINDOW);
        let (_, lines) = window.get_or_insert((now, 0));
        *lines += 1;
        let suppressed = ended.map_or(0, |(_, lines)| lines.saturating_sub(WINDOW_LINES_MAX));
        (*lines <= WINDOW_LINES_MAX).then_some(suppressed)
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn suppressed_lines_are_counted() {
        let limit = LogLimit::default();
        assert_eq!((0..130).filter_map(|_| limit.admit()).count(), 100);
        crate::sleep(WINDOW).await;
        assert_eq!([limit.admit(), limit.admit()], [Some(30), Some(0)]);
    }
}
