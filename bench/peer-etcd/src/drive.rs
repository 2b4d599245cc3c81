//! The closed loops and what they measure.

use crate::keys::{Keys, Random};
use crate::options::Options;
use hdrhistogram::{CreationError, Histogram};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// Digits of each latency that are exact.
const DIGITS: u8 = 3;

/// One client's operation, which its loop repeats.
pub trait Operation: Send + 'static {
    /// The error of the system's client library.
    type Error;

    /// Does it once. Returns the number of attempts if it was a transaction or a swap.
    fn run(
        &mut self,
        keys: &Keys,
        random: &mut Random,
    ) -> impl Future<Output = Result<Option<u32>, Self::Error>> + Send;
}

/// What all clients measured together.
pub struct Measured {
    /// Latencies of the operations that succeeded, in microseconds.
    pub latencies_us: Histogram<u64>,
    /// Operations that succeeded. One at an edge of the measured time counts in part.
    pub operations: f64,
    /// Operations that failed.
    pub errors: u64,
    /// The successful operations that were transactions or swaps.
    pub commits: u64,
    /// The attempts that those commits took.
    pub attempts: u64,
    /// How long was measured.
    pub took: Duration,
}

impl Measured {
    fn new(took: Duration) -> Result<Self, CreationError> {
        Ok(Self {
            latencies_us: Histogram::new(DIGITS)?,
            operations: 0.0,
            errors: 0,
            commits: 0,
            attempts: 0,
            took,
        })
    }
}

/// Runs one loop per client for the measured time, after a warm-up.
pub async fn drive(
    clients: impl Iterator<Item = impl Operation>,
    keys: &Keys,
    options: &Options,
) -> Result<Measured, CreationError> {
    let [warm_up, measure] = [options.warm_up, options.seconds].map(Duration::from_secs);
    let begin = Instant::now() + warm_up;
    let window = Window { begin, end: begin + measure };
    let mut loops = JoinSet::new();
    for (seed, client) in (1..).zip(clients) {
        loops.spawn(closed_loop(client, keys.clone(), Random::new(seed), window));
    }
    let mut all = Measured::new(measure)?;
    while let Some(one) = loops.join_next().await {
        let one = one.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))?;
        // Both histograms grow on their own, so adding cannot fail.
        let _ = all.latencies_us.add(&one.latencies_us);
        all.operations += one.operations;
        all.errors += one.errors;
        all.commits += one.commits;
        all.attempts += one.attempts;
    }
    Ok(all)
}

/// The half-open time in which finished operations count.
#[derive(Clone, Copy)]
struct Window {
    begin: Instant,
    end: Instant,
}

async fn closed_loop(
    mut client: impl Operation,
    keys: Keys,
    mut random: Random,
    window: Window,
) -> Result<Measured, CreationError> {
    let mut measured = Measured::new(window.end - window.begin)?;
    loop {
        let start = Instant::now();
        if start >= window.end {
            return Ok(measured);
        }
        let result = client.run(&keys, &mut random).await;
        let now = Instant::now();
        if result.is_ok() {
            let inside = now.min(window.end).duration_since(start.max(window.begin));
            measured.operations += inside.div_duration_f64(now - start);
        }
        if now < window.begin || now >= window.end {
            continue;
        }
        match result {
            Ok(attempts) => {
                measured.commits += u64::from(attempts.is_some());
                measured.attempts += u64::from(attempts.unwrap_or(0));
                let us = u64::try_from((now - start).as_micros()).unwrap_or(u64::MAX);
                // The histogram grows to hold any latency, so recording cannot fail.
                let _ = measured.latencies_us.record(us);
            }
            Err(_) => measured.errors += 1,
        }
    }
}
