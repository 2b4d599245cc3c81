//! Recent result of blocking work, shared by all who ask for it.

use std::time::Duration;

use aspen_core::runtime::{self, Instant, watch};
use parking_lot::Mutex;

type Outcome<T> = watch::Receiver<Option<T>>;

/// Runs blocking work at most once at a time and not more often than an interval, however many ask
/// for its result: those in between get the last one.
pub(crate) struct RecentResult<T> {
    interval: Duration,
    timeout: Duration,
    latest: Mutex<Option<(Instant, Outcome<T>)>>,
}

impl<T: Clone + Send + Sync + 'static> RecentResult<T> {
    /// No work yet. Nobody waits for a result for longer than `timeout`.
    pub(crate) fn new(interval: Duration, timeout: Duration) -> Self {
        Self { interval, timeout, latest: Mutex::default() }
    }

    /// The last result, or that of `work` when it is due; `None` when it takes too long or fails
    /// to run. Work that hangs goes on, and no other begins meanwhile.
    pub(crate) async fn get(&self, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        let (began, mut outcome) = self.begin_if_due(work);
        let left = self.timeout.saturating_sub(runtime::elapsed(began));
        match runtime::timeout(left, outcome.wait_for(Option::is_some)).await {
            Ok(Ok(result)) => result.clone(),
            _ => None,
        }
    }

    fn begin_if_due(&self, work: impl FnOnce() -> T + Send + 'static) -> (Instant, Outcome<T>) {
        let mut latest = self.latest.lock();
        if let Some((began, outcome)) = &*latest
            && (is_running(outcome) || runtime::elapsed(*began) < self.interval)
        {
            return (*began, outcome.clone());
        }
        let (sender, outcome) = watch::channel(None);
        runtime::spawn(async move {
            if let Ok(result) = runtime::spawn_blocking(work).await {
                sender.send_replace(Some(result));
            }
        });
        let begun = (runtime::now(), outcome);
        *latest = Some(begun.clone());
        begun
    }
}

fn is_running<T>(outcome: &Outcome<T>) -> bool {
    outcome.borrow().is_none() && outcome.has_changed().is_ok()
}

#[cfg(all(test, not(madsim)))]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::mpsc;

    use futures_util::future::join_all;

    use super::*;

    const LONG: Duration = Duration::from_secs(600);

    #[tokio::test]
    async fn many_who_ask_share_one_run() {
        let (recent, runs) = (RecentResult::new(LONG, LONG), Arc::new(AtomicUsize::new(0)));
        let ask = || {
            let runs = runs.clone();
            recent.get(move || runs.fetch_add(1, Ordering::Relaxed) + 1)
        };
        assert_eq!(join_all([ask(), ask(), ask()]).await, vec![Some(1); 3]);
        assert_eq!(ask().await, Some(1));
    }

    #[tokio::test]
    async fn work_is_done_again_after_the_interval() {
        let recent = RecentResult::new(Duration::ZERO, LONG);
        assert_eq!(recent.get(|| 1).await, Some(1));
        assert_eq!(recent.get(|| 2).await, Some(2));
    }

    /// A disk that hangs must not take a thread for each probe.
    #[tokio::test]
    async fn work_that_hangs_is_not_begun_again() {
        let recent = RecentResult::new(Duration::ZERO, Duration::from_millis(10));
        let (release, hangs) = mpsc::channel::<()>();
        assert_eq!(recent.get(move || hangs.recv().is_ok()).await, None);
        assert_eq!(recent.get(|| panic!("a second run")).await, None);
        release.send(()).unwrap();
    }
}
