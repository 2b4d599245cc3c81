//! The runtime in production, on tokio and the standard library: tasks, threads and their priority.

use std::future::Future;
use std::io;
use std::sync::mpsc::RecvTimeoutError;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rand::Rng;
use tokio::sync::mpsc;

use super::{Elapsed, Instant};

#[cfg(feature = "replay")]
pub(super) mod replay;
mod suspends;

pub(super) use suspends::suspends;
pub(super) use tokio::task::{spawn, spawn_blocking};
pub(super) use tokio::time::{sleep, sleep_until};

pub(super) async fn timeout<F: Future>(
    duration: Duration,
    future: F,
) -> Result<F::Output, Elapsed> {
    tokio::time::timeout(duration, future).await.map_err(|_| Elapsed)
}

pub(super) fn now() -> Instant {
    Instant::now()
}

pub(super) fn unix_time_ms() -> u64 {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH).ok();
    #[cfg(feature = "replay")]
    let elapsed = replay::unix_time().or(elapsed);
    elapsed.map_or(0, |elapsed| u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX))
}

pub(super) fn fill_random(bytes: &mut [u8]) {
    #[cfg(feature = "replay")]
    if replay::fill_random(bytes) {
        return;
    }
    rand::rng().fill_bytes(bytes);
}

pub(super) fn run_worker<T, F>(
    name: &str,
    batch_max: usize,
    mut receiver: mpsc::Receiver<T>,
    mut step: F,
) -> io::Result<()>
where
    T: Send + 'static,
    F: FnMut(&mut Vec<T>) + Send + 'static,
{
    let work = move || {
        let mut batch = Vec::new();
        while receiver.blocking_recv_many(&mut batch, batch_max) > 0 {
            let began = std::time::Instant::now();
            step(&mut batch);
            batch.clear();
            if let Some(pause) = super::linger(began.elapsed(), batch_max) {
                std::thread::sleep(pause);
            }
        }
    };
    std::thread::Builder::new().name(name.to_owned()).spawn(work).map(drop)
}

pub(super) fn beside<T>(every: Duration, chore: impl Fn() + Sync, work: impl FnOnce() -> T) -> T {
    let (working, ended) = std::sync::mpsc::channel::<()>();
    std::thread::scope(|scope| {
        let chore = &chore;
        scope.spawn(move || {
            while ended.recv_timeout(every) == Err(RecvTimeoutError::Timeout) {
                chore();
            }
        });
        let result = work();
        drop(working);
        result
    })
}

pub(super) fn on_background_thread<T: Send>(work: impl FnOnce() -> T + Send) -> std::io::Result<T> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("background".to_owned());
        let thread = thread.spawn_scoped(scope, || {
            lower_priority();
            work()
        });
        thread?.join().map_err(|_| std::io::Error::other("background work panicked"))
    })
}

/// How much lower the priority of background work is, in steps of nice(2); ten of them are a tenth
/// of the weight. More keeps it further out of the way of requests; less lets it keep up better on
/// cores that are never idle.
#[cfg(target_os = "linux")]
const BACKGROUND_NICE: i32 = 10;

/// Lowers the priority of the calling thread. An error is ignored: nothing relies on the priority.
pub(super) fn lower_priority() {
    // On Linux each thread has a priority, and `None` means the calling thread.
    #[cfg(target_os = "linux")]
    {
        use rustix::process::{getpriority_process, setpriority_process};
        let lowered = getpriority_process(None)
            .and_then(|nice| setpriority_process(None, nice + BACKGROUND_NICE));
        if let Err(error) = lowered {
            tracing::debug!(%error, "background work keeps its priority");
        }
    }
}
