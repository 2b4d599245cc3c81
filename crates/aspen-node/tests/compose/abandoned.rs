//! Transactions over several shards whose client dies before they are finished.

use std::time::Duration;

use aspen_client::{Client, ShardClient};
use aspen_core::{
    CommitStep, Key, KeyRange, KeyValueStore, LEASE_TTL_MS_MIN, LOCK_MS_MAX, Leases, Operation,
    Participant, ShardId, Transaction, TransactionId, Value, Watch, WatchRequest, WatchUpdate,
    WriteCommand, runtime,
};

use crate::cluster::{PATIENCE, Running};
use crate::sharding::{machines, start, stop};

/// How long the client's locks are respected.
const LOCK_MS: u64 = 300;

fn put(key: &Key) -> Transaction {
    let success = vec![Operation::put(key.clone(), Value::try_from("new").unwrap())];
    Transaction { success, ..Transaction::default() }
}

/// A key with the shard that has it.
pub(crate) async fn key_in(client: &Client, shard: ShardId) -> (ShardClient, Key) {
    let owner = client.shard(shard).await.unwrap();
    for number in 0.. {
        let key = Key::try_from(format!("key/{number}").as_str()).unwrap();
        if client.shard_for_key(&key).await.unwrap().group() == owner.group() {
            return (owner, key);
        }
    }
    unreachable!()
}

/// How many transactions the replicas still hold.
fn held(running: &[Running]) -> usize {
    let groups = running.iter().flat_map(|node| node.node.groups());
    groups.map(|group| group.state().locks().held_transactions().len()).sum()
}

pub(crate) async fn until_nothing_is_held(running: &[Running]) {
    let waited = runtime::timeout(PATIENCE, async {
        while held(running) > 0 {
            runtime::sleep(Duration::from_millis(20)).await;
        }
    });
    assert!(waited.await.is_ok(), "{} are still held", held(running));
}

/// Prepares a write of two shards at the second, decides it at the first if `decides`, and leaves
/// the rest undone.
async fn write_and_die(client: &Client, decides: bool) -> Key {
    let (coordinator, participant) = (ShardId::new(0), ShardId::new(1));
    let (first, decided) = key_in(client, coordinator).await;
    let (second, prepared) = key_in(client, participant).await;
    let id = TransactionId { begun_ms: runtime::unix_time_ms(), nonce: runtime::random_bytes() };
    let transaction = put(&prepared);
    let step = CommitStep::Prepare { id, coordinator, lock_ms: LOCK_MS, transaction };
    second.commit_step(step).await.unwrap();
    if decides {
        let (participants, transaction) = (vec![participant], put(&decided));
        let lock_ms = LOCK_MS;
        let step = CommitStep::Decide { id, coordinator, participants, lock_ms, transaction };
        first.commit_step(step).await.unwrap();
    }
    prepared
}

/// The leaders resolve abandoned transactions, also when no reader or writer meets the lock.
/// Otherwise a watch would miss what was committed.
#[cfg_attr(not(madsim), tokio::test(flavor = "multi_thread"))]
#[cfg_attr(madsim, madsim::test)]
async fn abandoned_transactions_are_resolved_without_another_client() {
    let dir = tempfile::tempdir().unwrap();
    let machines = machines::<3>(&dir);
    let running = start(&machines, 2).await;
    let client = running[0].node.client();

    let key = write_and_die(&client, false).await;
    until_nothing_is_held(&running).await;
    assert_eq!(client.get(key.clone()).await.unwrap(), None, "it was never decided");

    let mut watch = client.watch(WatchRequest::new(KeyRange::single(&key))).await.unwrap();
    assert_eq!(write_and_die(&client, true).await, key);
    loop {
        let update = runtime::timeout(PATIENCE, watch.next()).await.expect("the watch hears of it");
        if let WatchUpdate::Events { events, .. } = update.unwrap() {
            assert_eq!(events[0].key(), &key);
            break;
        }
    }
    until_nothing_is_held(&running).await;
    stop(running).await;
}

/// A client that died with a lock on a leased key kept the key alive until the lock timed out.
#[cfg_attr(not(madsim), tokio::test(flavor = "multi_thread"))]
#[cfg_attr(madsim, madsim::test)]
async fn an_expired_lease_aborts_only_the_transaction_that_locks_its_key() {
    let dir = tempfile::tempdir().unwrap();
    let machines = machines::<1>(&dir);
    let running = start(&machines, 2).await;
    let client = running[0].node.client();
    let (shard, leased) = key_in(&client, ShardId::new(1)).await;
    let unrelated = Key::new([leased.as_bytes(), b"\0other"].concat()).unwrap();
    let lease = client.grant_for(&leased, 3 * LEASE_TTL_MS_MIN).await.unwrap().lease;
    let value = Value::try_from("leased").unwrap();
    let operations = vec![Operation::Put { key: leased.clone(), value, lease: Some(lease) }];
    client.write(WriteCommand::Batch { operations }).await.unwrap();
    let mut ids = Vec::new();
    for key in [&unrelated, &leased] {
        let id =
            TransactionId { begun_ms: runtime::unix_time_ms(), nonce: runtime::random_bytes() };
        let (coordinator, lock_ms) = (ShardId::new(0), LOCK_MS_MAX);
        let step = CommitStep::Prepare { id, coordinator, lock_ms, transaction: put(key) };
        shard.commit_step(step).await.unwrap();
        ids.push(id);
    }
    let groups = running[0].node.groups();
    let state = groups.iter().find(|group| group.id() == shard.group()).unwrap().state();
    let expired = runtime::timeout(PATIENCE, async {
        while state.leases().leased(lease, 0).await.unwrap().is_some() {
            runtime::sleep(Duration::from_millis(20)).await;
        }
    });
    expired.await.expect("the lease expires");
    let holders: Vec<_> =
        state.locks().held_transactions().iter().map(|held| held.holder).collect();
    assert_eq!(holders, ids[..1], "the older lock has not timed out");
    stop(running).await;
}

/// A client of an earlier release does not correct its clock, and may close before it forgets.
#[cfg(not(madsim))]
#[tokio::test(flavor = "multi_thread")]
async fn a_fast_clock_cannot_fill_the_table_of_outcomes() {
    use futures_util::{StreamExt, TryStreamExt, stream};

    let dir = tempfile::tempdir().unwrap();
    let running = start(&machines::<1>(&dir), 2).await;
    let (coordinator, client) = (ShardId::new(0), running[0].node.client());
    let (shard, key) = key_in(&client, coordinator).await;
    let now_ms = runtime::unix_time_ms();
    let commit = async |begun_ms| {
        let id = TransactionId { begun_ms, nonce: [7; 16] };
        let (participants, transaction) = (vec![ShardId::new(1)], put(&key));
        let step = CommitStep::Decide { id, coordinator, participants, lock_ms: 1, transaction };
        shard.commit_step(step).await?;
        shard.commit_step(CommitStep::Forget { id, told: false }).await.map(drop)
    };
    let future = (0..3_000).map(|number| commit(now_ms + 600_000 + number));
    let error = stream::iter(future).buffered(100).try_collect::<()>().await.unwrap_err();
    assert!(error.to_string().contains("FUTURE_OUTCOMES_MAX"), "{error}");
    let error = commit(now_ms + 300_000).await.unwrap_err();
    assert!(error.to_string().contains("FUTURE_OUTCOMES_MAX"), "a less wrong clock: {error}");
    commit(now_ms).await.unwrap();
    stop(running).await;
}
