//! The measurement: clients that run a workload, and the count of their operations.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use hdrhistogram::Histogram;

use super::Target;
use super::operation::{self, Outcome};
use super::pace::Pace;
use super::random::Random;
use super::series::SeriesWriter;
use super::watch_latency::WatchedKey;
use crate::args::bench::{BenchArgs, Workload};
use crate::exit::CliError;

/// Longer latencies count as this one, in microseconds.
const LATENCY_US_MAX: u64 = 600 * 1_000_000;

/// The pause of a client after an error, so that errors do not crowd out work.
const ERROR_PAUSE: Duration = Duration::from_millis(10);

/// The result of a measurement.
pub(super) struct Measured {
    /// Of operations that succeeded, in microseconds.
    pub(super) latencies: Histogram<u64>,
    /// Operations that succeeded.
    pub(super) operations: u64,
    /// Corrects `operations` for those that were only partly inside the measured time.
    partial: f64,
    /// Operations that failed.
    pub(super) errors: u64,
    /// Of the successful ones, those that lost a race.
    pub(super) conflicts: u64,
    /// Events that other watches received, counted for each of them.
    pub(super) events: u64,
    /// The duration of the measurement.
    pub(super) elapsed: Duration,
    /// The message of the first error.
    pub(super) first_error: Option<String>,
}

impl Measured {
    pub(super) fn new() -> Self {
        let latencies = Histogram::new_with_bounds(1, LATENCY_US_MAX, 3)
            .expect("1 to LATENCY_US_MAX at 3 digits are bounds that the histogram takes");
        Self {
            latencies,
            operations: 0,
            partial: 0.0,
            errors: 0,
            conflicts: 0,
            events: 0,
            elapsed: Duration::ZERO,
            first_error: None,
        }
    }

    /// Counts operations that took so long together, as one latency.
    pub(super) fn record(&mut self, micros: u64, operations: u64) {
        self.latencies.saturating_record(micros.max(1));
        self.operations += operations;
    }

    fn fail(&mut self, error: &CliError) {
        self.errors += 1;
        self.first_error.get_or_insert_with(|| error.to_string());
    }

    fn merge(&mut self, other: &Self) {
        // Both have the same bounds, so adding cannot fail.
        let _ = self.latencies.add(&other.latencies);
        self.operations += other.operations;
        self.partial += other.partial;
        self.errors += other.errors;
        self.conflicts += other.conflicts;
        if self.first_error.is_none() {
            self.first_error.clone_from(&other.first_error);
        }
    }

    pub(super) fn operations_per_second(&self) -> f64 {
        (self.operations as f64 + self.partial) / self.elapsed.as_secs_f64().max(1e-9)
    }
}

/// Microseconds since an instant.
pub(super) fn micros_since(started: Instant) -> u64 {
    let elapsed = runtime::now().duration_since(started);
    u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX)
}

/// Runs the clients for the warm-up and then for the measured time.
pub(super) async fn run(
    stores: &[Arc<dyn Target>],
    args: &BenchArgs,
    warm_up: Duration,
) -> Result<Measured, CliError> {
    let from = runtime::now() + warm_up;
    let window = Window { from, until: from + Duration::from_secs(args.seconds) };
    let tasks: Vec<_> = (0..args.clients as usize)
        .map(|client| {
            let store = stores[client % stores.len()].clone();
            runtime::spawn(run_client(store, client, args.clone(), window))
        })
        .collect();
    let mut total = Measured::new();
    for task in tasks {
        let measured = task.await.map_err(|error| CliError::Failed(error.to_string()))?;
        total.merge(&measured);
    }
    total.elapsed = Duration::from_secs(args.seconds);
    Ok(total)
}

/// The measured time. Operations that end inside it count.
#[derive(Clone, Copy)]
struct Window {
    from: Instant,
    until: Instant,
}

impl Window {
    /// Returns the share of an operation that lies inside. Counting only whole operations would
    /// make the rate of slow ones jump by several percent.
    fn share(self, started: Instant, ended: Instant) -> f64 {
        if started >= self.from && ended <= self.until {
            return 1.0;
        }
        let inside = ended.min(self.until).duration_since(started.max(self.from));
        inside.as_secs_f64() / ended.duration_since(started).as_secs_f64().max(1e-9)
    }
}

async fn run_client(
    store: Arc<dyn Target>,
    client: usize,
    args: BenchArgs,
    window: Window,
) -> Measured {
    let (mut random, mut measured) = (Random::new(), Measured::new());
    let (mut watched, mut writer) = (WatchedKey::new(client), SeriesWriter::default());
    let one = |outcome| (outcome, 1);
    let mut pace = Pace::new(&args, client);
    loop {
        let started = pace.next(window.until).await;
        // Later than `started` if a paced client is behind its schedule.
        let sent = runtime::now();
        if sent >= window.until {
            return measured;
        }
        let result = match args.workload {
            Workload::Watch => watched.run(&*store, &args, &mut random).await.map(one),
            Workload::TsIngest => {
                let points = writer.run(&store, &mut random).await;
                points.map(|points| (Outcome::Done, points))
            }
            _ => operation::run(&store, &args, &mut random).await.map(one),
        };
        let ended = runtime::now();
        let counts = ended >= window.from && ended <= window.until;
        if let Ok((_, operations)) = result {
            measured.partial += (window.share(sent, ended) - f64::from(counts)) * operations as f64;
        }
        match result {
            Ok((outcome, operations)) if counts => {
                let micros = ended.duration_since(started).as_micros();
                measured.record(u64::try_from(micros).unwrap_or(u64::MAX), operations);
                measured.conflicts += u64::from(outcome == Outcome::Conflict);
            }
            Ok(_) => {}
            Err(error) => {
                // An operation that fails after the end began inside it and was not served.
                if ended >= window.from {
                    measured.fail(&error);
                }
                runtime::sleep(ERROR_PAUSE).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operation_at_an_edge_counts_in_part() {
        let start = runtime::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let window = Window { from: at(3), until: at(9) };
        let shares = [(0, 2), (0, 4), (4, 4), (8, 10)].map(|(a, b)| window.share(at(a), at(b)));
        assert_eq!(shares, [0.0, 0.25, 1.0, 0.5]);
    }
}
