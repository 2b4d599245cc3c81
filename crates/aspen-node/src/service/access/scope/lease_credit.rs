//! Decides when to count a scope's leases, which can take seconds in a large shard.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::Term;
use aspen_core::runtime::{self, Instant};
use tokio::sync::{Mutex, OwnedMappedMutexGuard, OwnedMutexGuard};

use super::quotas::SCOPED_LEASES_MAX;

/// The pause after a count that finds the quota used up, as a multiple of the time that it took.
const RECOUNT_PAUSE_FACTOR: u32 = 4;

/// Well below a client's attempt timeout, after which its write would have an unknown outcome.
const COUNT_WAIT_MAX: Duration = Duration::from_secs(1);

/// How many more leases a scope may request before they are counted again.
pub(super) struct Credit {
    pub(super) left: usize,
    /// What the last count found.
    pub(super) count: usize,
}

pub(super) struct Counted {
    credit: Credit,
    term: Term,
    finished: Instant,
    next_count: Instant,
}

/// A scope's credit in one shard.
#[derive(Clone, Default)]
pub(super) struct SharedCredit(Arc<Mutex<Option<Counted>>>);

type Locked = OwnedMappedMutexGuard<Option<Counted>, Credit>;

impl SharedCredit {
    /// Locks a credit that covers `leases`, or else the newest one that the request can wait for.
    /// Returns `None` if a count takes too long. The count then continues, for the client's retry.
    pub(super) async fn lock<F>(
        self,
        arrived: Instant,
        term: Term,
        leases: usize,
        count: impl FnOnce() -> F,
    ) -> Option<Result<Locked, String>>
    where
        F: Future<Output = Result<Credit, String>> + Send + 'static,
    {
        let deadline = arrived + COUNT_WAIT_MAX;
        let is_newest = |it: &Counted| arrived < it.finished || deadline < it.next_count;
        let is_usable =
            |it: &Counted| it.term == term && (leases <= it.credit.left || is_newest(it));
        let locking = async {
            let known = self.0.lock_owned().await;
            let usable = OwnedMutexGuard::try_map(known, |known| {
                known.as_mut().filter(|it| is_usable(it)).map(|it| &mut it.credit)
            });
            let stale = match usable {
                Ok(credit) => return Ok(credit),
                Err(stale) => stale,
            };
            runtime::sleep_until(stale.as_ref().map_or(arrived, |it| it.next_count)).await;
            runtime::spawn(recount(stale, term, count())).await.map_err(|it| it.to_string())?
        };
        let wait = deadline.saturating_duration_since(runtime::now());
        runtime::timeout(wait, locking).await.ok()
    }
}

async fn recount(
    stale: OwnedMutexGuard<Option<Counted>>,
    term: Term,
    count: impl Future<Output = Result<Credit, String>>,
) -> Result<Locked, String> {
    let (started, credit, finished) = (runtime::now(), count.await?, runtime::now());
    // Below the quota, a pause would stop a scope that has used its credit only to renew TTLs.
    let factor = if credit.count < SCOPED_LEASES_MAX { 0 } else { RECOUNT_PAUSE_FACTOR };
    let next_count = finished + finished.saturating_duration_since(started) * factor;
    let counted = Counted { credit, term, finished, next_count };
    Ok(OwnedMutexGuard::map(stale, |known| &mut known.insert(counted).credit))
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_count_serves_a_retry_and_does_not_hold_up_requests() {
        let shared = SharedCredit::default();
        let request = async |left: usize| {
            let count = || async move {
                runtime::sleep(COUNT_WAIT_MAX.mul_f64(1.1)).await;
                Ok(Credit { left, count: if left == 0 { SCOPED_LEASES_MAX } else { 0 } })
            };
            let credit = shared.clone().lock(runtime::now(), Term::default(), 1, count).await;
            credit.map(|it| it.unwrap().left)
        };
        assert_eq!(request(0).await, None);
        assert_eq!(request(7).await, Some(0), "the first count went on");
        assert_eq!(request(7).await, Some(0), "the pause is too long to wait for");
        runtime::sleep(COUNT_WAIT_MAX * RECOUNT_PAUSE_FACTOR).await;
        assert_eq!(request(7).await, None);
        assert_eq!(request(9).await, Some(7));
        assert_eq!(request(9).await, Some(7), "no count while there is credit");
        shared.0.lock().await.as_mut().unwrap().credit.left = 0;
        assert_eq!((request(9).await, request(5).await), (None, Some(9)), "no pause below quota");
    }
}
