//! The option `--open-loop`: clients that start operations without waiting for earlier ones.

use aspen_client::txn::TransactionError;
use aspen_core::{Applied, ReadError, WriteError, WriteFailure, runtime};
use aspen_layers::coordination::CoordinationError;
use futures_util::stream::{FuturesUnordered, StreamExt};

use super::measure::{Window, micros_since};
use super::measured::Measured;
use super::operation::Outcome;
use super::pace::Pace;
use crate::args::bench::BenchArgs;
use crate::exit::CliError;

/// Bounds the unfinished operations of all clients together, and the bytes of one value of each.
const UNFINISHED_MAX: u32 = 250_000;
const UNFINISHED_BYTES_MAX: u32 = 256 * 1024 * 1024;

/// Runs one client. It starts operations until the window ends, and then waits for their results.
pub(super) async fn run_client<F: Future<Output = Result<Outcome, CliError>>>(
    args: &BenchArgs,
    client: usize,
    window: Window,
    operation: impl Fn() -> F,
) -> Measured {
    let operation = &operation;
    let run = |due| async move {
        let sent = runtime::now();
        (operation().await, due, sent)
    };
    let (mut pace, mut measured) = (Pace::new(args, client), Measured::new());
    let (mut running, running_max) = (FuturesUnordered::new(), unfinished_max(args));
    loop {
        let (result, due, sent) = tokio::select! {
            biased;
            Some(ended) = running.next() => ended,
            () = runtime::sleep_until(pace.due()), if pace.due() < window.until => {
                let now = runtime::now().min(window.until);
                while let Some(due) = pace.take_due(now) {
                    let has_room = running.len() < running_max;
                    if (window.from..window.until).contains(&due) {
                        let counts = measured.open_loop();
                        counts.started += u64::from(has_room);
                        counts.skipped += u64::from(!has_room);
                    }
                    running.extend(has_room.then(|| run(due)));
                }
                continue;
            }
            else => return measured,
        };
        let now = runtime::now();
        match result {
            _ if now < window.from => {}
            Ok(_) if now > window.until => {}
            Ok(outcome) => {
                measured.record(micros_since(due), 1);
                if let Outcome::Committed { attempts } = outcome {
                    measured.record_commit(attempts);
                }
            }
            Err(error) if is_refusal(&error) => {
                measured.open_loop().refusals.saturating_record(micros_since(sent).max(1));
            }
            Err(error) => measured.fail(&error),
        }
    }
}

/// Returns one client's share of the unfinished operations.
fn unfinished_max(args: &BenchArgs) -> usize {
    let total = UNFINISHED_MAX.min(UNFINISHED_BYTES_MAX / args.value_bytes.max(1));
    (total / args.clients).max(1) as usize
}

/// Returns whether a request was refused as overloaded, and so had no effect.
fn is_refusal(error: &CliError) -> bool {
    use CoordinationError::{Read, Transaction, Write};
    match error {
        CliError::Read(error) | CliError::Coordination(Read(error)) => {
            matches!(error, ReadError::Overloaded(_))
        }
        CliError::Write(error) | CliError::Coordination(Write(error)) => is_refused_write(error),
        CliError::Transaction(error) | CliError::Coordination(Transaction(error)) => {
            is_refused_transaction(error)
        }
        _ => false,
    }
}

fn is_refused_write(error: &WriteError) -> bool {
    matches!(error, WriteError { failure: WriteFailure::Overloaded(_), applied: Applied::No })
}

fn is_refused_transaction(error: &TransactionError) -> bool {
    match error {
        TransactionError::Read(error) => matches!(error, ReadError::Overloaded(_)),
        TransactionError::Commit(error) => is_refused_write(error),
        TransactionError::GaveUp { cause: Some(cause), .. } => is_refused_transaction(cause),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::time::Duration;

    use super::super::tests::args;
    use super::*;
    use crate::args::bench::Workload;

    /// Runs 100 operations a second that take a second each, and measures 3 seconds.
    async fn measure(value_bytes: u32, result: impl Fn(u32) -> Result<(), WriteError>) -> Measured {
        let args = BenchArgs { clients: 1, rate: Some(100), value_bytes, ..args(Workload::Put) };
        let from = runtime::now() + Duration::from_millis(2_005);
        let (window, count) = (Window { from, until: from + Duration::from_secs(3) }, Cell::new(0));
        let operation = || async {
            let result = result(count.replace(count.get() + 1));
            runtime::sleep(Duration::from_secs(1)).await;
            Ok(result.map(|()| Outcome::Done)?)
        };
        run_client(&args, 0, window, operation).await
    }

    #[tokio::test(start_paused = true)]
    async fn operations_start_on_schedule_and_refusals_are_not_errors() {
        let overloaded = || WriteFailure::Overloaded(String::new());
        let result = |number| match number % 4 {
            0 => Err(WriteError::not_applied(overloaded())),
            1 => Err(WriteError::maybe_applied(overloaded())),
            _ => Ok(()),
        };
        let mut measured = measure(8, result).await;
        // Failures count until the last operation has ended.
        assert_eq!((measured.operations, measured.errors), (150, 100));
        let counts = measured.open_loop();
        assert_eq!((counts.started, counts.skipped, counts.refusals.len()), (300, 0, 100));
        assert!(counts.refusals.min() > 990_000);
    }

    #[tokio::test(start_paused = true)]
    async fn operations_beyond_the_memory_limit_are_skipped() {
        let mut measured = measure(UNFINISHED_BYTES_MAX / 10, |_| Ok(())).await;
        let counts = measured.open_loop();
        assert!(counts.started <= 30 && counts.started + counts.skipped == 300, "{counts:?}");
    }
}
