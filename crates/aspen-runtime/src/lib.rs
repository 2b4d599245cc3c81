//! The runtime layer: the only access to clocks, tasks, threads and randomness.
//!
//! Product code calls it instead of tokio, the standard library or the operating system, so that
//! with `--cfg madsim` a simulator takes their place and one seed gives one trace. The lints in
//! `clippy.toml` ban the direct calls everywhere else.
#![allow(clippy::disallowed_methods, reason = "this crate is what the ban points to")]

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::time::Duration;

pub use tokio::time::Instant;

use tokio::sync::mpsc;

#[doc(hidden)]
pub mod memory;
#[doc(hidden)]
pub mod progress;
#[doc(hidden)]
pub mod trace;

mod backoff;
mod boot_instant;
#[cfg(not(madsim))]
mod real;
#[cfg(madsim)]
pub mod sim;
mod waiting;
mod worker_threads;

pub use backoff::Backoff;
pub use boot_instant::{BootInstant, was_suspended_within};
pub use waiting::{wait_for, wait_until};
pub use worker_threads::worker_threads;

#[cfg(not(madsim))]
use real as backend;
#[cfg(madsim)]
use sim::backend;

#[cfg(all(feature = "replay", not(madsim)))]
#[doc(hidden)]
pub use real::replay::{replay, skew_replay_clock, suspend_replay};

/// A channel that holds the latest value. Under simulation, waiters wake in arrival order; with
/// tokio's own channel, the order differs between runs of the same seed.
#[cfg(not(madsim))]
pub use tokio::sync::watch;
#[cfg(madsim)]
pub mod watch;

/// A running task; dropping the handle detaches it.
pub type JoinHandle<T> = tokio::task::JoinHandle<T>;

/// The deadline passed before the future was ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("deadline has passed")]
pub struct Elapsed;

/// Runs a future as a task.
#[track_caller]
pub fn spawn<F>(future: F) -> JoinHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    // The runtime's code for a task is then compiled once for each type of result.
    backend::spawn(Box::pin(future) as Pin<Box<dyn Future<Output = F::Output> + Send>>)
}

/// Boxes the future of a private async function, so that only its own crate compiles it.
///
/// The body of an async function is otherwise compiled again in every crate that awaits it,
/// together with all that it awaits. Use it at narrow seams with much code behind them, such as
/// startup.
#[doc(hidden)]
pub use async_recursion::async_recursion as boxed;

/// Waits for `duration`.
pub async fn sleep(duration: Duration) {
    backend::sleep(duration).await;
}

/// Waits until an instant.
pub async fn sleep_until(deadline: Instant) {
    backend::sleep_until(deadline).await;
}

/// Runs a future for at most `duration`; on [`Elapsed`] the future has been dropped.
pub async fn timeout<F: Future>(duration: Duration, future: F) -> Result<F::Output, Elapsed> {
    backend::timeout(duration, future).await
}

/// Occasionally yields to other tasks. Call it in loops that might otherwise never wait.
pub async fn cooperate() {
    #[cfg(not(madsim))]
    tokio::task::coop::consume_budget().await;
    #[cfg(madsim)]
    tokio::task::yield_now().await;
}

/// Returns to whatever polls this future, once. Unlike [`cooperate`], it also does outside a task.
pub async fn yield_now() {
    tokio::task::yield_now().await;
}

/// The monotonic clock. It stops while the machine is suspended, unlike [`BootInstant`].
pub fn now() -> Instant {
    backend::now()
}

/// Returns the time since an instant. Unlike `Instant::elapsed`, it reads the same clock as [`now`]
/// under simulation, where each node has its own.
pub fn elapsed(since: Instant) -> Duration {
    now().saturating_duration_since(since)
}

/// The wall clock, in milliseconds since the Unix epoch. It may be wrong, and may jump.
pub fn unix_time_ms() -> u64 {
    backend::unix_time_ms()
}

/// Returns `N` bytes from the process's random source, suitable for identities. Under simulation
/// they are derived from the seed.
pub fn random_bytes<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    backend::fill_random(&mut bytes);
    bytes
}

/// A random number, for jitter and choices.
pub fn random_u64() -> u64 {
    u64::from_le_bytes(random_bytes())
}

/// Runs blocking work off the async workers; inline in a task under simulation.
///
/// # Errors
/// When the work panicked or the runtime is shutting down.
pub async fn spawn_blocking<F, T>(work: F) -> io::Result<T>
where
    F: FnOnce() -> T + Send + 'static,
    T: Send + 'static,
{
    let (done, mut result) = tokio::sync::oneshot::channel();
    let task = start_blocking(Box::new(move || drop(done.send(work()))));
    task.await.map_err(|error| io::Error::other(error.to_string()))?;
    result.try_recv().map_err(io::Error::other)
}

/// Not generic, so that the runtime's code for a task is compiled once.
#[inline(never)]
fn start_blocking(work: Box<dyn FnOnce() + Send>) -> JoinHandle<()> {
    backend::spawn_blocking(work)
}

/// Starts a worker that owns blocking state. `step` receives each batch of queued requests, in
/// order. The worker is a dedicated thread in production and a task under simulation. It exits when
/// every sender has been dropped.
///
/// `queue_max` limits the length of the queue, and `batch_max` the size of a batch. A larger batch
/// shares one sync among more waiters; a smaller one responds to the first of them sooner.
///
/// # Errors
/// Fails if the operating system cannot create the thread.
pub fn spawn_worker<T, F>(
    name: &str,
    queue_max: usize,
    batch_max: usize,
    step: F,
) -> io::Result<mpsc::Sender<T>>
where
    T: Send + 'static,
    F: FnMut(&mut Vec<T>) + Send + 'static,
{
    let (sender, receiver) = mpsc::channel(queue_max.clamp(1, tokio::sync::Semaphore::MAX_PERMITS));
    backend::run_worker(name, batch_max.max(1), receiver, step)?;
    Ok(sender)
}

/// Returns how long a worker pauses after a slow step, so that the callers which it has just
/// answered can join the next one. They would otherwise get only every other step.
fn linger(step: Duration, batch_max: usize) -> Option<Duration> {
    const SLOW_STEP: Duration = Duration::from_millis(50);
    const LINGER_MAX: Duration = Duration::from_millis(10);
    (batch_max > 1 && step >= SLOW_STEP).then(|| (step / 100).min(LINGER_MAX))
}

/// Like [`spawn_worker`], for background work. On Linux the thread has a lower priority, so that
/// requests go first on busy cores. It must release anything that other threads need quickly.
///
/// # Errors
/// Fails if the operating system cannot create the thread.
pub fn spawn_background_worker<T, F>(
    name: &str,
    queue_max: usize,
    batch_max: usize,
    mut step: F,
) -> io::Result<mpsc::Sender<T>>
where
    T: Send + 'static,
    F: FnMut(&mut Vec<T>) + Send + 'static,
{
    let mut is_lowered = false;
    spawn_worker(name, queue_max, batch_max, move |batch| {
        if !is_lowered {
            backend::lower_priority();
            is_lowered = true;
        }
        step(batch);
    })
}

/// Like [`spawn_blocking`], for long work at the priority of [`spawn_background_worker`].
///
/// # Errors
/// When the work panicked, or its thread cannot be created.
pub async fn spawn_background<F, T>(work: F) -> io::Result<T>
where
    F: FnOnce() -> T + Send + 'static,
    T: Send + 'static,
{
    // A thread of the pool could not get its priority back.
    #[cfg(not(madsim))]
    return spawn_blocking(|| real::on_background_thread(work)).await?;
    #[cfg(madsim)]
    spawn_blocking(work).await
}

/// Runs blocking `work` at the priority of [`spawn_background_worker`], and waits for it. The
/// calling thread keeps its priority.
///
/// # Errors
/// When the work panicked, or its thread cannot be created.
pub fn in_background<T: Send>(work: impl FnOnce() -> T + Send) -> io::Result<T> {
    #[cfg(not(madsim))]
    return real::on_background_thread(work);
    #[cfg(madsim)]
    Ok(work())
}

/// Runs blocking `work` while a separate thread repeats `chore` at an interval, until the work is
/// done. Under simulation only the work runs.
pub fn beside<T>(every: Duration, chore: impl Fn() + Sync, work: impl FnOnce() -> T) -> T {
    backend::beside(every, chore, work)
}

/// Returns whether the simulation injects a rare but legal event at this point. Always false
/// outside a simulation.
#[cfg(not(madsim))]
#[inline(always)]
#[doc(hidden)]
pub const fn buggify(_point: &'static str) -> bool {
    false
}
#[cfg(madsim)]
pub use sim::buggify;

/// Returns whether the simulation has planted this bug to verify that its checks detect it. Always
/// false outside a simulation.
#[cfg(not(madsim))]
#[inline(always)]
#[doc(hidden)]
pub const fn planted(_bug: &'static str) -> bool {
    false
}
#[cfg(madsim)]
pub use sim::planted;

/// Returns `usual`, except in simulated runs that replace the limit `name` by `small`, so that they
/// reach it. The result is the same for all nodes, and throughout a run.
#[cfg(not(madsim))]
#[doc(hidden)]
#[inline(always)]
pub const fn limit(_name: &'static str, usual: usize, _small: usize) -> usize {
    usual
}
#[cfg(madsim)]
pub use sim::limit;

#[cfg(all(test, not(madsim), target_os = "linux"))]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]

    use rustix::process::getpriority_process;
    use tokio::sync::oneshot;

    use super::{spawn_background_worker, spawn_worker};

    type Asked = oneshot::Sender<i32>;

    fn answer(asked: &mut Vec<Asked>) {
        for reply in asked.drain(..) {
            reply.send(getpriority_process(None).unwrap()).unwrap();
        }
    }

    #[tokio::test]
    async fn only_background_work_lets_others_go_first() {
        let foreground = spawn_worker("foreground", 1, 1, answer).unwrap();
        let background = spawn_background_worker("background", 1, 1, answer).unwrap();
        let mut found = Vec::new();
        for worker in [&background, &foreground, &background] {
            let (reply, answer) = oneshot::channel();
            worker.send(reply).await.unwrap();
            found.push(answer.await.unwrap());
        }
        let own = getpriority_process(None).unwrap();
        assert_eq!(found, [own + 10, own, own + 10].map(|nice| nice.min(19)));
    }
}
