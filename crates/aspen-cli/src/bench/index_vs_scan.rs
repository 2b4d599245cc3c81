//! The comparison of a look-up by an index with the scan that it replaces.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use aspen_client::txn::{Database, RunOptions};
use aspen_core::runtime::{self, JoinHandle};
use aspen_layers::index::{
    Change, Codec, CodecError, Collection, CollectionDefinition, IndexDefinition, IndexError,
    NoSuchField,
};
use aspen_layers::query::{Predicate, QueryError, field};
use aspen_layers::subspace::Subspace;
use aspen_layers::tuple::Element;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures_util::TryStreamExt;
use serde_json::{Value as Json, json};

use super::Target;
use super::measure::micros_since;
use super::measured::Measured;
use super::random::Random;
use crate::args::bench::BenchArgs;
use crate::exit::CliError;
use crate::output::Output;

/// How many different values the indexed field has, each as often as any other.
const GRADES: u64 = 10_000;

/// How many of them a query selects: 1 %, 0.1 % and 0.01 % of the records.
const SELECTED_GRADES: [u64; 3] = [GRADES / 100, GRADES / 1_000, GRADES / 10_000];

/// How many records one transaction loads, and how many such transactions run at once.
const BATCH_RECORDS: u64 = 500;
const LOADS_AT_ONCE_MAX: usize = 8;

/// How often each scan runs, and each look-up at least.
const SCANS: usize = 3;
const LOOK_UPS_MIN: usize = 5;

/// The encoding of a record: its grade, and random bytes that do not compress.
pub(super) struct GradeCodec;

impl Codec for GradeCodec {
    type Key = (u64,);
    type Record = (u32, Bytes);

    fn encode(&self, (grade, padding): &(u32, Bytes)) -> Result<Bytes, CodecError> {
        let mut bytes = BytesMut::with_capacity(4 + padding.len());
        bytes.put_u32(*grade);
        bytes.put_slice(padding);
        Ok(bytes.freeze())
    }

    fn decode(&self, mut bytes: Bytes) -> Result<(u32, Bytes), CodecError> {
        match bytes.len() {
            0..4 => Err(CodecError::new("a record is shorter than its grade")),
            _ => Ok((bytes.get_u32(), bytes)),
        }
    }

    fn field(
        &self,
        _: &(u64,),
        (grade, _): &(u32, Bytes),
        path: &str,
    ) -> Result<Vec<Element>, NoSuchField> {
        match path {
            "grade" => Ok(vec![(*grade).into()]),
            _ => Err(NoSuchField::new(path)),
        }
    }
}

/// The records that a query has found: their number, and the sum of their keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct FoundRecords {
    rows: u64,
    keys: u64,
}

/// The measurements of one selectivity.
struct Comparison {
    wanted: u64,
    found: FoundRecords,
    scan: Measured,
    index: Measured,
}

/// Loads records into a subspace of their own, scans them, builds the index, and looks them up.
pub(super) async fn run(
    store: &Arc<dyn Target>,
    args: &BenchArgs,
    nodes: usize,
    output: &mut Output,
) -> Result<(), CliError> {
    // Loading a record twice leaves the same.
    let options = RunOptions {
        timeout_ms: 120_000,
        age_ms_max: 60_000,
        idempotent: true,
        ..RunOptions::default()
    };
    let database = Database::new(store.clone()).with_options(options).map_err(invalid)?;
    let place = Subspace::new(format!("bench/index-vs-scan/{:016x}/", runtime::random_u64()));
    let plain = CollectionDefinition::new(GradeCodec);
    let plain = Collection::open(&database, &place, plain).await.map_err(failed)?;
    eprintln!("aspen: loading {} records", args.records);
    let started = runtime::now();
    load(&plain, args).await?;
    let load_us = micros_since(started);
    let mut comparisons = Vec::new();
    for wanted in SELECTED_GRADES {
        eprintln!("aspen: scanning for {wanted} of {GRADES} grades");
        let (found, scan) = measure(&plain, wanted, SCANS, Duration::ZERO).await?;
        comparisons.push(Comparison { wanted, found, scan, index: Measured::new() });
    }
    let by_grade = IndexDefinition::new("by_grade").field("grade");
    let indexed = CollectionDefinition::new(GradeCodec).index(by_grade);
    let indexed = Collection::open(&database, &place, indexed).await.map_err(failed)?;
    eprintln!("aspen: building the index");
    let started = runtime::now();
    indexed.build("by_grade").await.map_err(failed)?;
    let build_us = micros_since(started);
    for one in &mut comparisons {
        let seconds = Duration::from_secs(args.seconds);
        let (found, index) = measure(&indexed, one.wanted, LOOK_UPS_MIN, seconds).await?;
        if found != one.found {
            let what =
                format!("the index returned {found:?}, but the scan returned {:?}", one.found);
            return Err(CliError::Failed(what));
        }
        one.index = index;
    }
    let step_times = StepTimes { load_us, build_us };
    comparisons.iter().try_for_each(|one| output.json(&figures(args, nodes, one, &step_times)))
}

/// The durations of the steps that run once.
struct StepTimes {
    load_us: u64,
    build_us: u64,
}

async fn load(collection: &Collection<GradeCodec>, args: &BenchArgs) -> Result<(), CliError> {
    let (mut random, mut next) = (Random::new(), 0);
    let mut running: VecDeque<JoinHandle<Result<(), IndexError>>> = VecDeque::new();
    while next < args.records || !running.is_empty() {
        if next < args.records && running.len() < LOADS_AT_ONCE_MAX {
            let end = (next + BATCH_RECORDS).min(args.records);
            let padding = |_| Bytes::from(random.bytes(args.value_bytes as usize));
            let batch = (next..end).map(padding).collect();
            running.push_back(runtime::spawn(load_batch(collection.clone(), next, batch)));
            next = end;
        } else if let Some(batch) = running.pop_front() {
            batch.await.map_err(failed)?.map_err(failed)?;
        }
    }
    Ok(())
}

async fn load_batch(
    collection: Collection<GradeCodec>,
    first: u64,
    batch: Vec<Bytes>,
) -> Result<(), IndexError> {
    let changes = || {
        let records = (first..).zip(batch.iter().cloned());
        records.map(|(number, padding)| Change::Put((number,), (grade(number), padding)))
    };
    let database = collection.database();
    database.run(async |tx| collection.apply(&tx, changes().collect()).await).await?;
    Ok(())
}

/// The grade of a record: neighbours have different ones, and each is as frequent as any other.
fn grade(number: u64) -> u32 {
    // A prime that does not divide the number of grades visits all of them in turn.
    (number.wrapping_mul(7_919) % GRADES) as u32
}

/// Runs a query at least so many times, and for at least so long. Returns what it finds.
async fn measure(
    collection: &Collection<GradeCodec>,
    wanted: u64,
    times_min: usize,
    at_least: Duration,
) -> Result<(FoundRecords, Measured), CliError> {
    let predicate = || field("grade").lt(wanted);
    let (mut found, mut measured) = (FoundRecords::default(), Measured::new());
    let began = runtime::now();
    while measured.operations < times_min as u64 || runtime::elapsed(began) < at_least {
        let started = runtime::now();
        found = look_up(collection, predicate()).await.map_err(failed)?;
        measured.record(micros_since(started), 1);
    }
    measured.elapsed = runtime::elapsed(began);
    Ok((found, measured))
}

/// Reads every record that matches at the newest revision.
async fn look_up(
    collection: &Collection<GradeCodec>,
    wanted: Predicate,
) -> Result<FoundRecords, QueryError> {
    let reads = collection.database().begin().snapshot();
    let mut records = collection.find(&reads, wanted).await?;
    let mut found = FoundRecords::default();
    while let Some(((number,), _)) = records.try_next().await? {
        found.rows += 1;
        found.keys = found.keys.wrapping_add(number);
    }
    Ok(found)
}

fn figures(
    args: &BenchArgs,
    nodes: usize,
    comparison: &Comparison,
    step_times: &StepTimes,
) -> Json {
    let Comparison { wanted, found, scan, index } = comparison;
    let micros = |quantile: f64| index.latencies.value_at_quantile(quantile);
    let scan_us = scan.latencies.value_at_quantile(0.5);
    let a_second = |us: u64| (args.records as f64 * 1e6 / us.max(1) as f64).round();
    json!({
        "system": "aspen",
        "workload": "index-vs-scan",
        "clients": 1,
        "nodes": nodes,
        "selectivity": *wanted as f64 / GRADES as f64,
        "speedup": scan_us as f64 / micros(0.5).max(1) as f64,
        "ops_per_s": index.operations_per_second(),
        "p50_us": micros(0.5),
        "p99_us": micros(0.99),
        "max_us": index.latencies.max(),
        "errors": index.errors,
        "operations": index.operations,
        "scan_p50_us": scan_us,
        "scan_operations": scan.operations,
        "rows": found.rows,
        "records": args.records,
        "value_bytes": args.value_bytes,
        "load_records_per_s": a_second(step_times.load_us),
        "build_records_per_s": a_second(step_times.build_us),
    })
}

pub(super) fn failed(error: impl std::fmt::Display) -> CliError {
    CliError::Failed(error.to_string())
}

fn invalid(error: impl std::fmt::Display) -> CliError {
    CliError::Invalid(error.to_string())
}
