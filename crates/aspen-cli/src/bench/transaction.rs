//! The workloads of transactions.

use std::sync::Arc;

use aspen_client::txn::{Database, Transaction, TransactionError};
use aspen_core::{Key, KeyRange, Value};

use super::operation::{Outcome, value};
use super::random::Random;
use super::{Target, keys};
use crate::args::bench::{BenchArgs, Workload};
use crate::exit::CliError;

/// The number of keys that the long transaction reads, if there are as many.
const LONG_READS: u64 = 1_000;

/// How often a transfer draws keys before it accepts two of one shard.
const TRANSFER_DRAWS_MAX: usize = 16;

/// Reads so many random keys and sets as many: the one that it has read, or several others. Retries
/// until it commits.
pub(super) async fn run(
    store: &Arc<dyn Target>,
    args: &BenchArgs,
    random: &mut Random,
    count: usize,
) -> Result<Outcome, CliError> {
    let mut draw = || keys::draw(args, random);
    let reads = (0..count).map(|_| draw()).collect::<Result<Vec<Key>, _>>()?;
    let written = match count {
        1 => reads.clone(),
        _ => (0..count).map(|_| draw()).collect::<Result<Vec<Key>, _>>()?,
    };
    let values = written.into_iter().map(|key| Ok((key, value(random, args)?)));
    let writes = values.collect::<Result<Vec<(Key, Value)>, CliError>>()?;
    commit(store, &reads, &writes).await
}

/// Reads and sets two keys, of different shards if possible.
pub(super) async fn run_transfer(
    store: &Arc<dyn Target>,
    args: &BenchArgs,
    random: &mut Random,
) -> Result<Outcome, CliError> {
    let shard = |key: &Key| store.sole_shard(&KeyRange::single(key));
    let mut pair = keys::draw_two(args, random)?;
    for _ in 1..TRANSFER_DRAWS_MAX {
        if shard(&pair[0]) != shard(&pair[1]) {
            break;
        }
        pair = keys::draw_two(args, random)?;
    }
    let [from, to] = pair.clone();
    commit(store, &pair, &[(from, value(random, args)?), (to, value(random, args)?)]).await
}

/// Reads all keys and sets a random one.
pub(super) async fn run_long(
    store: &Arc<dyn Target>,
    args: &BenchArgs,
    random: &mut Random,
) -> Result<Outcome, CliError> {
    let reads = (0..args.keys).map(|number| keys::key(args, number));
    let reads = reads.collect::<Result<Vec<Key>, _>>()?;
    commit(store, &reads, &[(keys::draw(args, random)?, value(random, args)?)]).await
}

/// Returns the workload and the keys of one client of `txn-long`.
pub(super) fn role_in_long(args: &BenchArgs, client: usize) -> BenchArgs {
    let workload = match client {
        0 => Workload::TxnLong,
        _ if client.is_multiple_of(2) => Workload::Txn1r1w,
        _ => Workload::Put,
    };
    BenchArgs { workload, keys: args.keys.min(LONG_READS), ..args.clone() }
}

async fn commit(
    store: &Arc<dyn Target>,
    reads: &[Key],
    writes: &[(Key, Value)],
) -> Result<Outcome, CliError> {
    let database = Database::new(store.clone());
    let committed = database.run_committed(|tx| read_and_write(tx, reads, writes)).await?;
    Ok(Outcome::Committed { attempts: committed.attempts })
}

async fn read_and_write(
    tx: Transaction,
    reads: &[Key],
    writes: &[(Key, Value)],
) -> Result<(), TransactionError> {
    tx.get_many(reads).await?;
    for (key, value) in writes {
        tx.set(key.clone(), value.clone())?;
    }
    Ok(())
}
