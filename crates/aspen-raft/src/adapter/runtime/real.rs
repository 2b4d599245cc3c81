//! openraft's tokio runtime with coalesced timers.

use std::future::Future;
use std::sync::LazyLock;
use std::time::Duration;

use openraft::rt::{AsyncRuntime, Instant, OptionalSend};
use openraft_rt_tokio::{TokioInstant, TokioRuntime};

/// How late a timer may fire. Each replica checks its clocks five times per heartbeat interval:
/// with hundreds of replicas, each at a moment of its own, the process would never sleep. More
/// saves more wake-ups; less lets an election begin sooner, by so much at most.
const SLACK: Duration = Duration::from_millis(20);

/// Sleeps up to this long end at once. openraft sleeps for 1 µs between two completed appends,
/// which would otherwise stall the group until the next timer fires.
const SLEEP_SKIPPED_MAX: Duration = Duration::from_micros(1);

/// Timers fire at multiples of [`SLACK`] after this.
static START: LazyLock<TokioInstant> = LazyLock::new(TokioInstant::now);

/// Everything but [`AsyncRuntime::sleep_until`] is openraft's.
#[derive(Debug)]
pub(crate) struct RealRuntime(TokioRuntime);

impl AsyncRuntime for RealRuntime {
    type JoinError = <TokioRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::JoinHandle<T>;
    type Sleep = <TokioRuntime as AsyncRuntime>::Sleep;
    type Instant = TokioInstant;
    type TimeoutError = <TokioRuntime as AsyncRuntime>::TimeoutError;
    type Timeout<R, F: Future<Output = R> + OptionalSend> =
        <TokioRuntime as AsyncRuntime>::Timeout<R, F>;
    type ThreadLocalRng = <TokioRuntime as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = <TokioRuntime as AsyncRuntime>::Watch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        TokioRuntime::spawn(future)
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        TokioRuntime::sleep(duration)
    }

    /// openraft sleeps so between two checks of its clocks, and for little else.
    fn sleep_until(deadline: TokioInstant) -> Self::Sleep {
        if deadline <= TokioInstant::now() + SLEEP_SKIPPED_MAX {
            return TokioRuntime::sleep_until(*START);
        }
        let since_start = deadline.saturating_duration_since(*START);
        let slots = since_start.as_micros().div_ceil(SLACK.as_micros());
        let late = u64::try_from(slots * SLACK.as_micros() - since_start.as_micros());
        TokioRuntime::sleep_until(deadline + Duration::from_micros(late.unwrap_or(0)))
    }

    fn timeout<R, F>(duration: Duration, future: F) -> Self::Timeout<R, F>
    where
        F: Future<Output = R> + OptionalSend,
    {
        TokioRuntime::timeout(duration, future)
    }

    fn timeout_at<R, F>(deadline: TokioInstant, future: F) -> Self::Timeout<R, F>
    where
        F: Future<Output = R> + OptionalSend,
    {
        TokioRuntime::timeout_at(deadline, future)
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        TokioRuntime::is_panic(error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        TokioRuntime::thread_rng()
    }

    fn new(threads: usize) -> Self {
        Self(TokioRuntime::new(threads))
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        self.0.block_on(future)
    }
}

#[cfg(test)]
mod tests {
    use openraft::testing::runtime::Suite;

    use super::*;

    #[test]
    fn passes_the_suite_of_openraft() {
        Suite::<RealRuntime>::test_all();
    }

    #[tokio::test]
    async fn a_sleep_of_a_microsecond_is_not_rounded_up() {
        let sleep = RealRuntime::sleep_until(TokioInstant::now() + Duration::from_micros(1));
        assert_eq!(sleep.deadline(), TokioRuntime::sleep_until(*START).deadline());
    }

    #[tokio::test]
    async fn timers_of_nearly_the_same_time_fire_together_and_none_early() {
        let now = TokioInstant::now();
        let at = |ms| RealRuntime::sleep_until(now + Duration::from_millis(ms)).deadline();
        let deadlines: Vec<_> = (100..100 + 3 * 20).map(at).collect();
        let mut apart = deadlines.clone();
        apart.dedup();
        assert!((3..=4).contains(&apart.len()), "{apart:?}");
        for (ms, deadline) in (100..).zip(deadlines) {
            let exact = TokioRuntime::sleep_until(now + Duration::from_millis(ms)).deadline();
            assert!(deadline >= exact && deadline < exact + SLACK, "{ms}");
        }
    }
}
