//! The load phase, which fills the store with the keys that a workload needs.

use std::collections::VecDeque;
use std::sync::Arc;

use aspen_core::{Projection, ScanRequest, WriteError, runtime};

use super::measured::Measured;
use super::operation::value;
use super::random::Random;
use super::{Target, keys, queue, series};
use crate::args::bench::{BenchArgs, Workload};
use crate::exit::CliError;

/// The intended size of a batch, in bytes of values.
const BATCH_BYTES: u64 = 128 * 1024;

/// How many batches are in flight.
const IN_FLIGHT_MAX: usize = 8;

/// The most keys in a batch.
const BATCH_KEYS: u64 = 1_000;

/// Loads the keys unless the last ones are present: counting all of them would be a long read.
pub(super) async fn load_missing(
    store: &Arc<dyn Target>,
    args: &BenchArgs,
) -> Result<(), CliError> {
    if series::is_of_series(args.workload) {
        return series::load(store, args, &mut Random::new()).await;
    }
    if args.workload == Workload::Queue {
        return queue::load(store, args, &mut Random::new()).await;
    }
    if args.workload == Workload::IndexedPut {
        return super::indexed::open(store).await.map(drop);
    }
    if args.workload == Workload::Churn {
        queue::load(store, args, &mut Random::new()).await?;
    }
    // A load that has reached the last key can have gaps only in the batches that were in flight.
    let expected = args.keys.min(BATCH_KEYS * IN_FLIGHT_MAX as u64);
    let last = ScanRequest::new(keys::last(args, expected));
    if store.scan(ScanRequest { projection: Projection::CountOnly, ..last }).await?.count < expected
    {
        eprintln!("aspen: loading {} keys", args.keys);
        load(store, args, 0).await?;
    }
    Ok(())
}

/// Sets every key from number `first` on. Each key counts as an operation, and each batch gives one
/// latency.
pub(super) async fn load(
    store: &Arc<dyn Target>,
    args: &BenchArgs,
    first: u64,
) -> Result<Measured, CliError> {
    let batch_keys = (BATCH_BYTES / u64::from(args.value_bytes.max(64))).clamp(1, BATCH_KEYS);
    let (mut random, mut measured) = (Random::new(), Measured::new());
    let started = runtime::now();
    let mut running = VecDeque::new();
    let mut next = first;
    while next < args.keys || !running.is_empty() {
        if next < args.keys && running.len() < IN_FLIGHT_MAX {
            let end = (next + batch_keys).min(args.keys);
            running.push_back((end - next, start(store, next..end, &mut random, args)?));
            next = end;
        } else if let Some((keys, task)) = running.pop_front() {
            let (result, micros) =
                task.await.map_err(|error| CliError::Failed(error.to_string()))?;
            result?;
            measured.record(micros, keys);
        }
    }
    measured.elapsed = runtime::now().duration_since(started);
    Ok(measured)
}

type BatchTask = runtime::JoinHandle<(Result<(), WriteError>, u64)>;

fn start(
    store: &Arc<dyn Target>,
    numbers: std::ops::Range<u64>,
    random: &mut Random,
    args: &BenchArgs,
) -> Result<BatchTask, CliError> {
    let pairs = numbers
        .map(|number| Ok((keys::key(args, number)?, value(random, args)?)))
        .collect::<Result<Vec<_>, CliError>>()?;
    let store = store.clone();
    Ok(runtime::spawn(async move {
        let started = runtime::now();
        let result = aspen_import::set_all(&*store, pairs).await;
        (result, super::measure::micros_since(started))
    }))
}
