//! Deadlines that several steps share.

use std::pin::pin;
use std::time::Duration;

use aspen_core::runtime::progress::Progress;
use aspen_core::runtime::{self, Instant};

/// The longest timeout. A caller that asks for more gets a day, so that no instant overflows.
const TIMEOUT_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// The instant at which a timeout ends that begins with this call.
pub(crate) fn deadline_after(timeout: Duration) -> Instant {
    runtime::now() + timeout.min(TIMEOUT_MAX)
}

/// The future's output, or `None` when the deadline passes first.
pub(crate) async fn within<F: Future>(deadline: Instant, future: F) -> Option<F::Output> {
    let left = deadline.saturating_duration_since(runtime::now());
    runtime::timeout(left, future).await.ok()
}

/// The timeout of a call, which restarts with its progress if the caller tracks that.
#[derive(Clone)]
pub(crate) struct CallTimeout {
    /// When it expires without progress.
    pub(crate) deadline: Instant,
    pub(crate) progress: Option<Progress>,
    timeout: Duration,
}

impl CallTimeout {
    pub(crate) fn start(timeout: Duration, progress: Option<Progress>) -> Self {
        Self { deadline: deadline_after(timeout), progress, timeout }
    }

    /// Returns the future's output, or `None` if the call times out first.
    pub(crate) async fn limit<F: Future>(&self, future: F) -> Option<F::Output> {
        let mut future = pin!(future);
        if let Some(output) = within(self.deadline, &mut future).await {
            return Some(output);
        }
        self.progress.as_ref()?.extend(self.timeout, future).await.ok()
    }
}
