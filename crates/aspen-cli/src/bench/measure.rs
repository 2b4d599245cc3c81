//! The measurement: clients that run a workload, and the count of their operations.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::{self, Instant};

use super::measured::Measured;
use super::operation::{self, Outcome};
use super::pace::Pace;
use super::random::Random;
use super::series::SeriesWriter;
use super::watch_latency::WatchedKey;
use super::{Target, open_loop, transaction};
use crate::args::bench::{BenchArgs, Workload};
use crate::exit::CliError;

/// The pause of a client after an error, so that errors do not crowd out work.
const ERROR_PAUSE: Duration = Duration::from_millis(10);

/// Microseconds since an instant.
pub(super) fn micros_since(started: Instant) -> u64 {
    let elapsed = runtime::now().duration_since(started);
    u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX)
}

/// Runs this process's clients for the warm-up, which begins at `start`, and the measured time.
pub(super) async fn run(
    stores: &[Arc<dyn Target>],
    args: &BenchArgs,
    start: Instant,
) -> Result<Measured, CliError> {
    let from = start + Duration::from_secs(args.warm_up);
    let window = Window { from, until: from + Duration::from_secs(args.seconds) };
    let tasks: Vec<_> = own_clients(args)
        .zip(stores.iter().cycle())
        .map(|(client, store)| {
            runtime::spawn(run_role(store.clone(), client, args.clone(), window))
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

/// Returns the numbers of the clients that this process runs.
fn own_clients(args: &BenchArgs) -> impl Iterator<Item = usize> {
    let (first, step) = args.process_index.map_or((0, 1), |index| (index, args.process_count()));
    (first as usize..args.clients as usize).step_by(step as usize)
}

/// The measured time. Operations that end inside it count.
#[derive(Clone, Copy)]
pub(super) struct Window {
    pub(super) from: Instant,
    pub(super) until: Instant,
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

/// Runs one client. Of the writers that disturb `txn-long`, only the errors count.
async fn run_role(
    store: Arc<dyn Target>,
    client: usize,
    args: BenchArgs,
    window: Window,
) -> Measured {
    if args.open_loop {
        let operation = || async { operation::run(&store, &args, &mut Random::new()).await };
        return open_loop::run_client(&args, client, window, operation).await;
    }
    if args.workload != Workload::TxnLong {
        return run_client(store, client, args, window).await;
    }
    let measured =
        run_client(store, client, transaction::role_in_long(&args, client), window).await;
    if client == 0 {
        return measured;
    }
    Measured { errors: measured.errors, first_error: measured.first_error, ..Measured::new() }
}

async fn run_client(
    store: Arc<dyn Target>,
    client: usize,
    args: BenchArgs,
    window: Window,
) -> Measured {
    let (mut random, mut measured) = (Random::new(), Measured::new());
    let (mut watched, mut writer) = (WatchedKey::new(client), SeriesWriter::default());
    // A consumer remembers where its queue begins.
    let consumer = super::queue::open(&store);
    let mut collection = None;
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
            Workload::Queue if let Ok(queue) = &consumer => {
                super::queue::run(queue, &args, &mut random).await.map(one)
            }
            Workload::IndexedPut => {
                super::indexed::run(&mut collection, &store, &args, &mut random).await.map(one)
            }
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
            // One that ends after the window has a latency too, or starvation would not show.
            Ok((outcome, operations)) if ended >= window.from => {
                let operations = if counts { operations } else { 0 };
                let micros = ended.duration_since(started).as_micros();
                measured.record(u64::try_from(micros).unwrap_or(u64::MAX), operations);
                if let Outcome::Committed { attempts } = outcome {
                    measured.record_commit(attempts);
                }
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
    use super::super::tests::args;
    use super::*;

    #[test]
    fn every_client_runs_in_one_process() {
        let clients = |process_index| {
            let args = BenchArgs { clients: 5, processes: 2, process_index, ..args(Workload::Put) };
            own_clients(&args).collect::<Vec<_>>()
        };
        assert_eq!([clients(Some(0)), clients(Some(1))], [vec![0, 2, 4], vec![1, 3]]);
        assert_eq!(clients(None), [0, 1, 2, 3, 4]);
    }

    #[test]
    fn an_operation_at_an_edge_counts_in_part() {
        let start = runtime::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let window = Window { from: at(3), until: at(9) };
        let shares = [(0, 2), (0, 4), (4, 4), (8, 10)].map(|(a, b)| window.share(at(a), at(b)));
        assert_eq!(shares, [0.0, 0.25, 1.0, 0.5]);
    }
}
