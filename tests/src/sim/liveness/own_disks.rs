//! Troubles that strike the disks of all nodes together: they fill up, or fail reads for a while.

use std::sync::Arc;
use std::time::Duration;

use aspen_client::Client;
use aspen_core::runtime::now;
use aspen_core::runtime::sim::sleep;
use aspen_core::{
    Key, KeyRange, KeyValueStore, Operation, Value, WriteCommand, WriteError, WriteFailure, runtime,
};
use futures_util::future::{join_all, try_join_all};

use super::probe::PROBE_CLIENT;
use crate::check::Violation;
use crate::sim::cluster::{Crash, SimCluster};
use crate::sim::disk::Volume;

const VOLUME_BYTES: u64 = 12 << 20;
const WRITERS: u64 = 4;
const PATIENCE: Duration = Duration::from_secs(90);
const OUTAGE: Duration = Duration::from_secs(2);

const RUNS_VOLUME_BYTES: u64 = 8 << 20;
const ANCHORS: u64 = 100;
const BATCH_KEYS: u64 = 50;

/// Long enough for a flush, for history to expire, and for the merges of an idle state.
const QUIET: Duration = Duration::from_secs(12);

/// How many keys are read after an outage.
const KEYS: u64 = 40;

const CAN_BE_LEFT: &str = "a full disk is a state that the user can leave";
const ONLY_EVIDENCE: &str = "a passing read error condemns no data";

fn key(writer: u64, number: u64) -> Key {
    Key::new(format!("own disks/{writer}/{number:05}")).expect("it is short")
}

/// Every fourth value is small enough for the sorted runs.
async fn put(client: &Client, writer: u64, number: u64) -> Result<(), WriteError> {
    let len = if number.is_multiple_of(4) { 700 } else { 40_000 };
    let value = Value::new(vec![7_u8; len]).expect("it is within the limit");
    client.write(WriteCommand::Set { key: key(writer, number), value }).await.map(drop)
}

/// Repeats a step until it succeeds.
async fn eventually<T, E: std::fmt::Debug, F: Future<Output = Result<T, E>>>(
    (cluster, invariant): (&SimCluster, &'static str),
    what: &str,
    step: impl Fn() -> F,
) -> Result<T, Violation> {
    let end = now() + PATIENCE;
    loop {
        match step().await {
            Ok(done) => return Ok(done),
            Err(_) if now() < end => sleep(Duration::from_millis(200)).await,
            Err(error) => {
                let detail = format!("{what}: {error:?}\n{}", cluster.describe());
                return Err(Violation::new(invariant, detail));
            }
        }
    }
}

fn restart_all(cluster: &SimCluster) {
    for machine in cluster.living() {
        cluster.crash(machine.node, Crash::Killed);
        cluster.restart(machine.node);
    }
}

fn set_volumes(cluster: &SimCluster, size_bytes: Option<u64>) {
    for machine in cluster.living() {
        let volume = size_bytes.map(|bytes| Arc::new(Volume::new(bytes)));
        machine.states.lock().set_volume(volume.clone());
        machine.platter.set_volume(volume);
    }
}

/// Fills all disks with puts, restarts the nodes, and deletes until puts work again.
pub(super) async fn fill(cluster: &SimCluster) -> Result<(), Violation> {
    set_volumes(cluster, Some(VOLUME_BYTES));
    // A disk that shrinks under a node is noticed only at its next check.
    sleep(Duration::from_secs(1)).await;
    let (client, check) = (&cluster.client(PROBE_CLIENT), (cluster, CAN_BE_LEFT));
    let write = |writer| until_refused(cluster, move |number| put(client, writer, number));
    try_join_all((0..WRITERS).map(write)).await?;
    restart_all(cluster);
    let found = eventually(check, "a read", || client.get(key(0, 1))).await?;
    for writer in 0..WRITERS {
        let range = KeyRange::prefix(format!("own disks/{writer}/").into_bytes());
        let delete = || client.write(WriteCommand::DeleteRange { range: range.clone() });
        eventually(check, "a delete", delete).await?;
    }
    eventually(check, "a put after the deletes", || put(client, 0, 1)).await?;
    remove_volumes(cluster, found.is_some())
}

/// Makes numbered writes until one finds the disk full, and returns the number of that one.
async fn until_refused<F: Future<Output = Result<(), WriteError>>>(
    cluster: &SimCluster,
    write: impl Fn(u64) -> F,
) -> Result<u64, Violation> {
    let is_refused = async |number| match write(number).await {
        Err(WriteError { failure: WriteFailure::DiskFull(_), .. }) => Ok(true),
        other => other.map(|()| false),
    };
    let mut number = 0;
    while !eventually((cluster, CAN_BE_LEFT), "a put", || is_refused(number)).await? {
        number += 1;
    }
    Ok(number)
}

fn remove_volumes(cluster: &SimCluster, has_stored: bool) -> Result<(), Violation> {
    let volumes = cluster.living().into_iter().filter_map(|machine| machine.platter.volume());
    let has_run_out = volumes.into_iter().any(|volume| volume.has_run_out());
    set_volumes(cluster, None);
    match (has_stored, has_run_out) {
        (false, _) => Err(Violation::new(CAN_BE_LEFT, "puts were refused at once".to_owned())),
        (_, true) => Err(Violation::new(CAN_BE_LEFT, "a disk ran out of space".to_owned())),
        _ => Ok(()),
    }
}

/// The zero byte keeps these keys in one shard.
fn anchor(number: u64) -> Key {
    Key::new(format!("own runs\0{:03}", number % ANCHORS)).expect("it is short")
}

/// Returns the keys of a batch, which are scattered between two anchors.
fn scattered(batch: u64) -> impl Iterator<Item = Key> {
    (batch * BATCH_KEYS..(batch + 1) * BATCH_KEYS).map(|number| {
        let place = number * 48_271 % 65_537;
        Key::new(format!("own runs\0{:03}/{place:05}", ANCHORS / 2)).expect("it is short")
    })
}

async fn write_all(
    client: &Client,
    operations: impl Iterator<Item = Operation>,
) -> Result<(), WriteError> {
    client.write(WriteCommand::Batch { operations: operations.collect() }).await.map(drop)
}

/// Fills all disks with one segment of the sorted runs, and deletes half of its keys. Each batch
/// overwrites a key of the segment's base, so that history keeps the base and its merge waits.
pub(super) async fn fill_with_runs(cluster: &SimCluster) -> Result<(), Violation> {
    set_volumes(cluster, Some(RUNS_VOLUME_BYTES));
    sleep(Duration::from_secs(1)).await;
    let (client, check) = (&cluster.client(PROBE_CLIENT), (cluster, CAN_BE_LEFT));
    let value_of = |bytes| Value::new(vec![7_u8; bytes]).expect("it is within the limit");
    let touch = |number| Operation::put(anchor(number), value_of(1));
    eventually(check, "a put", || write_all(client, (0..ANCHORS).map(touch))).await?;
    sleep(QUIET).await;
    // History would copy the anchors' values from the cache.
    restart_all(cluster);
    let value = &value_of(820);
    let put_batch = |batch| {
        let puts = scattered(batch).map(|key| Operation::put(key, value.clone()));
        write_all(client, puts.chain([touch(batch)]))
    };
    let batches = until_refused(cluster, put_batch).await?;
    for tenth in 0..5 {
        sleep(QUIET).await;
        let keys = || (0..batches).flat_map(scattered).skip(2 * tenth).step_by(10);
        let delete = || write_all(client, keys().map(|key| Operation::Delete { key }));
        eventually(check, "a delete", delete).await?;
    }
    sleep(QUIET).await;
    for batch in batches..batches + batches / 5 {
        eventually(check, "a put after the deletes", || put_batch(batch)).await?;
    }
    remove_volumes(cluster, batches > 0)
}

/// Fails all reads of all states for a moment.
pub(super) async fn fail_reads(cluster: &SimCluster) -> Result<(), Violation> {
    let (client, check) = (&cluster.client(PROBE_CLIENT), (cluster, ONLY_EVIDENCE));
    for number in 0..KEYS {
        eventually(check, "a put", || put(client, 0, number)).await?;
    }
    // The keys reach the files, and leave the caches.
    sleep(Duration::from_secs(6)).await;
    restart_all(cluster);
    eventually(check, "a read", || client.get(key(1, 0))).await?;
    let set_unreadable = |is_unreadable| {
        cluster.living().iter().for_each(|it| it.states.lock().set_unreadable(is_unreadable));
    };
    set_unreadable(true);
    let reads = (0..KEYS).map(|number| runtime::timeout(OUTAGE, client.get(key(0, number))));
    let replicas: Vec<_> = cluster.groups().flat_map(|group| cluster.replicas(group)).collect();
    join_all(reads).await;
    set_unreadable(false);
    if let Some(damage) =
        replicas.into_iter().find_map(|(_, replica)| replica.state().integrity().damage())
    {
        return Err(Violation::new(ONLY_EVIDENCE, damage));
    }
    // A replica that could not apply an entry has stopped, or is about to; its process restarts it.
    sleep(OUTAGE).await;
    for machine in cluster.living().iter().filter(|machine| machine.has_stopped_group()) {
        cluster.crash(machine.node, Crash::Killed);
        cluster.restart(machine.node);
    }
    for number in 0..KEYS {
        let read = || async move { client.get(key(0, number)).await.ok().flatten().ok_or(number) };
        eventually(check, "a read after the outage", read).await?;
    }
    Ok(())
}
