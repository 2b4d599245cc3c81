//! Timeouts that restart while a message is still crossing a slow link.
//!
//! With a fixed timeout, a message that takes longer would be sent again forever. The transport
//! reports progress only while bytes move, so a peer that has the message and does not answer still
//! times out.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::{Elapsed, Instant};

tokio::task_local! {
    static CURRENT: Progress;
}

/// The time at which a transfer last moved. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Progress(Arc<State>);

#[derive(Debug, Default)]
struct State {
    last: Mutex<Option<Instant>>,
    deadline: Option<Instant>,
    whole: Option<Progress>,
}

impl Progress {
    /// Creates one that extends no timeout beyond `deadline`. The default has no such limit.
    pub fn until(deadline: Instant) -> Self {
        Self(Arc::new(State { deadline: Some(deadline), ..State::default() }))
    }

    /// Creates one for a part of this transfer. It has the same deadline, and advances this one.
    #[must_use]
    pub fn part(&self) -> Self {
        let (deadline, whole) = (self.0.deadline, Some(self.clone()));
        Self(Arc::new(State { last: Mutex::default(), deadline, whole }))
    }

    /// Runs a future whose requests to nodes report their progress here, and outlast their timeouts
    /// while they make some. Tasks that it spawns are not included.
    pub fn scope<F: Future>(self, future: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(self, future)
    }

    /// Returns the progress of the enclosing [`Progress::scope`].
    pub fn current() -> Option<Self> {
        CURRENT.try_with(Clone::clone).ok()
    }

    /// Records that bytes have moved.
    pub fn advance(&self) {
        if crate::planted("fixed-transfer-deadline") {
            return;
        }
        *self.0.last.lock() = Some(crate::now());
        if let Some(whole) = &self.0.whole {
            whole.advance();
        }
    }

    /// Returns when bytes last moved. A quick transfer may never report any.
    pub fn last(&self) -> Option<Instant> {
        *self.0.last.lock()
    }

    /// Runs a future until there has been no progress for `timeout`.
    ///
    /// # Errors
    /// [`Elapsed`] if the future was dropped.
    pub async fn timeout<F: Future>(
        &self,
        timeout: Duration,
        future: F,
    ) -> Result<F::Output, Elapsed> {
        let mut future = pin!(future);
        if let Ok(output) = crate::timeout(timeout, &mut future).await {
            return Ok(output);
        }
        self.extend(timeout, future).await
    }

    /// Like [`Progress::timeout`], for a future that has already used up `timeout`.
    ///
    /// # Errors
    /// [`Elapsed`] if the future is still pending.
    pub async fn extend<F: Future>(
        &self,
        timeout: Duration,
        mut future: Pin<&mut F>,
    ) -> Result<F::Output, Elapsed> {
        while let Some(left) = self.time_left(timeout) {
            if let Ok(output) = crate::timeout(left, &mut future).await {
                return Ok(output);
            }
        }
        Err(Elapsed)
    }

    fn time_left(&self, timeout: Duration) -> Option<Duration> {
        let end = self.last()?.checked_add(timeout)?;
        let end = self.0.deadline.map_or(end, |deadline| deadline.min(end));
        end.checked_duration_since(crate::now()).filter(|left| !left.is_zero())
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Returns the second at which a transfer times out that stalls after `steps` seconds.
    async fn times_out_at(progress: Progress, steps: u32) -> u64 {
        let began = crate::now();
        let transfer = async {
            for _ in 0..steps {
                crate::sleep(SECOND).await;
                progress.part().advance();
            }
            std::future::pending::<()>().await;
        };
        assert_eq!(progress.timeout(3 * SECOND, transfer).await, Err(Elapsed));
        crate::elapsed(began).as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn a_timeout_counts_from_the_last_progress_until_the_deadline() {
        assert_eq!(times_out_at(Progress::default(), 0).await, 3);
        assert_eq!(times_out_at(Progress::default(), 20).await, 23);
        let limited = Progress::until(crate::now() + 10 * SECOND);
        assert_eq!(times_out_at(limited.part(), 20).await, 10);
    }
}
