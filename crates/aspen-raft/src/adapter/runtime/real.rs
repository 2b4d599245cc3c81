//! openraft's tokio runtime, without its shortest sleeps.

use std::future::Future;
use std::time::Duration;

use openraft::rt::{AsyncRuntime, Instant, OptionalSend};
use openraft_rt_tokio::{TokioInstant, TokioRuntime};

/// Sleeps up to this long end at once. openraft sleeps for 1 µs between two completed appends,
/// which would otherwise stall the group until the next timer fires.
const SLEEP_SKIPPED_MAX: Duration = Duration::from_micros(1);

/// A deadline this long ago has passed for tokio's timers too, whose clock lags.
const LONG_AGO: Duration = Duration::from_secs(3600);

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

    fn sleep_until(deadline: TokioInstant) -> Self::Sleep {
        if deadline <= TokioInstant::now() + SLEEP_SKIPPED_MAX {
            return TokioRuntime::sleep_until(deadline.checked_sub(LONG_AGO).unwrap_or(deadline));
        }
        TokioRuntime::sleep_until(deadline)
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
        assert_eq!(futures_util::FutureExt::now_or_never(sleep), Some(()));
    }
}
