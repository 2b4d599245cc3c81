//! The operations of the workloads.

use std::sync::Arc;

use aspen_core::{
    Compare, Consistency, Key, KeyRange, KeyValueStore, Operation, ReadRequest, Revision,
    ScanRequest, Value, WriteCommand,
};

use super::random::Random;
use super::{Target, indexed, keys, queue, series, transaction};
use crate::args::bench::{BenchArgs, Workload};
use crate::exit::CliError;

/// How long the expiring keys of `churn` live.
const CHURN_TTL_MS: u64 = 30_000;

/// The outcome of an operation that did not fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// It did what it should.
    Done,
    /// A transaction or a swap succeeded, in this many attempts.
    Committed { attempts: u32 },
}

/// A fresh value of the length asked for.
pub(super) fn value(random: &mut Random, args: &BenchArgs) -> Result<Value, CliError> {
    Value::new(random.bytes(args.value_bytes as usize))
        .map_err(|error| CliError::Invalid(error.to_string()))
}

/// Runs one operation of the workload.
pub(super) async fn run(
    target: &Arc<dyn Target>,
    args: &BenchArgs,
    random: &mut Random,
) -> Result<Outcome, CliError> {
    let store: &dyn KeyValueStore = &**target;
    let key = keys::draw(args, random)?;
    match choose(args.workload, random) {
        Workload::Txn1r1w | Workload::YcsbF => transaction::run(target, args, random, 1).await,
        Workload::Txn10r10w => transaction::run(target, args, random, 10).await,
        Workload::TxnTransfer => transaction::run_transfer(target, args, random).await,
        Workload::IndexedPut => Box::pin(indexed::run(&mut None, target, args, random)).await,
        Workload::TxnLong => transaction::run_long(target, args, random).await,
        Workload::Queue => queue::run(&queue::open(target)?, args, random).await,
        Workload::TsRollup => series::average(target, args).await.map(|()| Outcome::Done),
        Workload::Put | Workload::Mixed | Workload::YcsbA | Workload::YcsbB => {
            put(store, key, value(random, args)?).await
        }
        // Clients that watch or ingest points keep state, and index-vs-scan has records: those
        // workloads run elsewhere.
        Workload::Load | Workload::Watch | Workload::IndexVsScan | Workload::TsIngest => {
            put(store, key, value(random, args)?).await
        }
        Workload::Churn => put_short_lived(store, args, random).await,
        Workload::Put2 => put_two(store, args, random).await,
        Workload::GetLinearizable | Workload::YcsbC => {
            get(store, key, Consistency::Linearizable).await
        }
        Workload::GetStale => get(store, key, Consistency::Stale).await,
        Workload::Scan100 => scan(store, keys::draw_neighbours(args, random)).await,
        Workload::Cas => get_and_swap(store, key, value(random, args)?).await,
    }
}

/// Replaces a share of the operations of a mixed workload by those of others.
pub(super) fn choose(workload: Workload, random: &mut Random) -> Workload {
    let reads_percent = match workload {
        Workload::YcsbA | Workload::YcsbF => 50,
        Workload::Mixed => 80,
        Workload::YcsbB => 95,
        Workload::Churn => {
            return match random.below(10) {
                0 => Workload::Scan100,
                1 => Workload::Queue,
                2 | 3 => Workload::Churn,
                _ => choose(Workload::Mixed, random),
            };
        }
        _ => return workload,
    };
    if random.below(100) < reads_percent { Workload::GetLinearizable } else { workload }
}

async fn put(store: &dyn KeyValueStore, key: Key, value: Value) -> Result<Outcome, CliError> {
    store.set(key, value).await?;
    Ok(Outcome::Done)
}

/// Sets a new key, and either deletes it or lets it expire.
async fn put_short_lived(
    store: &dyn KeyValueStore,
    args: &BenchArgs,
    random: &mut Random,
) -> Result<Outcome, CliError> {
    let (key, value) = (keys::fresh(random)?, value(random, args)?);
    if random.below(2) == 0 {
        let operations = vec![Operation::PutTtl { key, value, ttl_ms: CHURN_TTL_MS }];
        store.write(WriteCommand::Batch { operations }).await?;
    } else {
        store.set(key.clone(), value).await?;
        store.delete(key).await?;
    }
    Ok(Outcome::Done)
}

async fn put_two(
    store: &dyn KeyValueStore,
    args: &BenchArgs,
    random: &mut Random,
) -> Result<Outcome, CliError> {
    let keys = keys::draw_two(args, random)?.into_iter();
    let pairs = keys.map(|key| Ok((key, value(random, args)?)));
    let pairs = pairs.collect::<Result<_, CliError>>()?;
    store.write(WriteCommand::SetMulti { pairs }).await?;
    Ok(Outcome::Done)
}

async fn get(
    store: &dyn KeyValueStore,
    key: Key,
    consistency: Consistency,
) -> Result<Outcome, CliError> {
    store.read(ReadRequest { keys: vec![key], consistency }).await?;
    Ok(Outcome::Done)
}

async fn scan(store: &dyn KeyValueStore, range: KeyRange) -> Result<Outcome, CliError> {
    store
        .scan_first(ScanRequest { limit: keys::SCAN_KEYS as u32, ..ScanRequest::new(range) })
        .await?;
    Ok(Outcome::Done)
}

/// What an etcd user does: read, then put if the key's revision is still the same, until it is.
async fn get_and_swap(
    store: &dyn KeyValueStore,
    key: Key,
    value: Value,
) -> Result<Outcome, CliError> {
    let mut attempts = 0;
    loop {
        attempts += 1;
        let revision = store.get(key.clone()).await?.map_or(Revision::ZERO, |kv| kv.mod_revision);
        let command = WriteCommand::ConditionalBatch {
            conditions: vec![Compare::mod_revision(key.clone(), revision)],
            operations: vec![Operation::put(key.clone(), value.clone())],
        };
        if store.write(command).await?.succeeded {
            return Ok(Outcome::Committed { attempts });
        }
    }
}
