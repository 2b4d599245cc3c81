//! Leases, locks and pins of a store, whatever the number of its shards.

use std::sync::Arc;
use std::time::Duration;

use aspen_client::Client;
use aspen_client::txn::Database;
use aspen_core::{
    KeyRange, KeyValueStore, LeaseGuard, LeaseId, Leases, Operation, Projection, Rejection,
    ResizePhase, ResizeRequest, Revision, ScanRequest, ShardId, Value, WriteCommand, WriteFailure,
    runtime,
};
use aspen_layers::coordination::Coordinator;
use futures_util::TryStreamExt;

use crate::cluster::PATIENCE;
use crate::resizing::{resize, wait_for};
use crate::sharding::{SHARDS, fill, key, machines, start, stop};

const TTL_MS: u64 = 1_500;
const HOUR_MS: u64 = 3_600_000;

fn put(number: u32, lease: LeaseId) -> Operation {
    let (key, value) = (key(number), Value::try_from("leased").unwrap());
    Operation::Put { key, value, lease: Some(lease) }
}

async fn count(client: &Client) -> u64 {
    let all = ScanRequest::new(KeyRange::prefix("key/"));
    client.scan(ScanRequest { projection: Projection::CountOnly, ..all }).await.unwrap().count
}

async fn until_gone(client: &Client) {
    let gone = async {
        while count(client).await > 0 {
            runtime::sleep(Duration::from_millis(50)).await;
        }
    };
    runtime::timeout(PATIENCE, gone).await.expect("the keys go with their lease");
}

/// One client grants a lease and keeps it alive, and another attaches keys in every shard.
#[cfg_attr(not(madsim), tokio::test(flavor = "multi_thread"))]
#[cfg_attr(madsim, madsim::test)]
async fn the_keys_of_a_lease_may_be_in_every_shard() {
    for shards in SHARDS {
        has_keys_in_every_shard(shards).await;
    }
}

async fn has_keys_in_every_shard(shards: u16) {
    let dir = tempfile::tempdir().unwrap();
    let machines = machines::<2>(&dir);
    let running = start(&machines, shards).await;
    let [holder, writer] = [0, 1].map(|place: usize| running[place].node.client());
    let guard = LeaseGuard::grant(Arc::new(holder.clone()), None, TTL_MS).await.unwrap();
    let lease = guard.lease();
    for number in 0..10 {
        let operations = vec![put(number, lease)];
        writer.write(WriteCommand::Batch { operations }).await.unwrap();
    }
    let operations = (10..20).map(|number| put(number, lease)).collect();
    writer.write(WriteCommand::Batch { operations }).await.unwrap();
    // Longer than any shard lets it live without a word of its home.
    runtime::sleep(Duration::from_millis(4 * TTL_MS)).await;
    assert_eq!(count(&holder).await, 20);
    let status = writer.time_to_live(lease, true).await.unwrap().unwrap();
    assert_eq!((status.keys_attached, status.keys.len()), (20, 20));
    assert_eq!(writer.list().await.unwrap(), [lease]);

    let revoked = writer.revoke(lease).await.unwrap();
    assert_eq!((revoked.keys, count(&holder).await), (20, 0));
    let late = writer.write(WriteCommand::Batch { operations: vec![put(1, lease)] }).await;
    let unknown = WriteFailure::Rejected(Rejection::NoSuchLease { lease });
    assert_eq!(late.unwrap_err().failure, unknown);
    stop(running).await;
}

#[cfg_attr(not(madsim), tokio::test(flavor = "multi_thread"))]
#[cfg_attr(madsim, madsim::test)]
async fn a_lease_that_nobody_keeps_alive_ends_in_every_shard() {
    for shards in SHARDS {
        ends_in_every_shard(shards).await;
    }
}

async fn ends_in_every_shard(shards: u16) {
    let dir = tempfile::tempdir().unwrap();
    let machines = machines::<1>(&dir);
    let running = start(&machines, shards).await;
    let client = running[0].node.client();
    let lease = client.grant(None, TTL_MS).await.unwrap().lease;
    let operations = (0..20).map(|number| put(number, lease)).collect();
    client.write(WriteCommand::Batch { operations }).await.unwrap();
    until_gone(&client).await;
    assert_eq!(client.time_to_live(lease, false).await.unwrap(), None);
    // A lease of one shard alone, as earlier clients use them.
    let shard = client.shard_for_key(&key(1)).await.unwrap();
    let lease = shard.grant(None, TTL_MS).await.unwrap().lease;
    shard.write(WriteCommand::Batch { operations: vec![put(1, lease)] }).await.unwrap();
    until_gone(&client).await;
    let missing = client.shard(ShardId::new(shards)).await.unwrap_err();
    assert!(missing.to_string().contains(&format!("no shard {shards}")), "{missing}");
    stop(running).await;
}

#[cfg_attr(not(madsim), tokio::test(flavor = "multi_thread"))]
#[cfg_attr(madsim, madsim::test)]
async fn locks_and_pinned_snapshots_work() {
    for shards in SHARDS {
        lock_and_pin(shards).await;
    }
}

async fn lock_and_pin(shards: u16) {
    let dir = tempfile::tempdir().unwrap();
    let machines = machines::<1>(&dir);
    let running = start(&machines, shards).await;
    let client = Arc::new(running[0].node.client());
    let coordinator = Coordinator::new(client.clone());
    let mut last = 0;
    for name in ["a", "b", "c", "d", "e", "a", "b"] {
        let guard = coordinator.lock(name).unwrap().lock().await.unwrap();
        assert!(coordinator.lock(name).unwrap().try_lock().await.unwrap().is_none());
        last = last.max(guard.token().get());
        guard.release().await.unwrap();
    }
    assert!(last > 0);

    fill(&running[0]).await;
    let snapshot = Database::new(client.clone()).pinned_snapshot(client.clone()).await.unwrap();
    assert!(snapshot.is_pinned());
    assert_eq!(snapshot.revision() == Revision::OF_SEVERAL_SHARDS, shards > 1);
    for number in 0..60 {
        client.delete(key(number)).await.unwrap();
    }
    for shard in 0..shards {
        let shard = client.shard(ShardId::new(shard)).await.unwrap();
        let newest = shard.scan(ScanRequest::new(KeyRange::all())).await.unwrap().revision;
        shard.compact(newest).await.unwrap();
    }
    let read: Vec<_> = snapshot.stream(KeyRange::prefix("key/")).try_collect().await.unwrap();
    assert_eq!((read.len(), count(&client).await), (60, 0));
    snapshot.release().await.unwrap();
    stop(running).await;
}

/// A copy is granted with the whole TTL, when its home has almost none left.
#[cfg_attr(not(madsim), tokio::test(flavor = "multi_thread"))]
#[cfg_attr(madsim, madsim::test)]
async fn a_copy_of_a_lease_is_due_when_its_home_is() {
    let dir = tempfile::tempdir().unwrap();
    let running = start(&machines::<1>(&dir), 2).await;
    let client = running[0].node.client();
    let router = client.sharded().await.unwrap().router();
    let (home, other) = (client.shard_for_key(&key(0)).await.unwrap(), |number: &u32| {
        router.shard_for_key(key(*number).as_bytes()) != router.shard_for_key(key(0).as_bytes())
    });
    let lease = client.grant_for(&key(0), 3 * TTL_MS).await.unwrap().lease;
    let number = (1..).find(other).unwrap();
    // An hour stands for a copy that is granted late.
    let copy = client.shard_for_key(&key(number)).await.unwrap();
    copy.grant(Some(lease), HOUR_MS).await.unwrap();
    copy.write(WriteCommand::Batch { operations: vec![put(number, lease)] }).await.unwrap();
    until_gone(&client).await;
    assert_eq!(home.time_to_live(lease, false).await.unwrap(), None);
    client.write(WriteCommand::Batch { operations: vec![put(number, lease)] }).await.unwrap_err();
    stop(running).await;
}

/// Ends a lease at its home only, and leaves a key of it in another shard.
async fn orphan(client: &Client, ttl_ms: u64) -> LeaseId {
    let router = client.sharded().await.unwrap().router();
    let shard_of = |number| router.shard_for_key(key(number).as_bytes());
    let lease = client.grant_for(&key(0), ttl_ms).await.unwrap().lease;
    let number = (1..).find(|number| shard_of(*number) != shard_of(0)).unwrap();
    client.write(WriteCommand::Batch { operations: vec![put(number, lease)] }).await.unwrap();
    client.shard(shard_of(0)).await.unwrap().revoke(lease).await.unwrap();
    lease
}

#[cfg_attr(not(madsim), tokio::test(flavor = "multi_thread"))]
#[cfg_attr(madsim, madsim::test)]
async fn a_lease_that_is_granted_again_inherits_no_keys() {
    let dir = tempfile::tempdir().unwrap();
    let running = start(&machines::<1>(&dir), 2).await;
    let client = running[0].node.client();
    let lease = orphan(&client, TTL_MS).await;
    client.grant(Some(lease), HOUR_MS).await.unwrap();
    assert_eq!(count(&client).await, 0);
    stop(running).await;
}

#[cfg_attr(not(madsim), tokio::test(flavor = "multi_thread"))]
#[cfg_attr(madsim, madsim::test)]
async fn a_new_leader_ends_the_copy_of_an_ended_lease_but_no_lease_of_its_shard_alone() {
    let dir = tempfile::tempdir().unwrap();
    let machines = machines::<1>(&dir);
    let running = start(&machines, 2).await;
    let client = running[0].node.client();
    let (router, own) = (client.sharded().await.unwrap().router(), LeaseId::new(7));
    let foreign = ShardId::new(1 - router.shard_for_lease(own).get());
    client.shard(foreign).await.unwrap().grant(Some(own), HOUR_MS).await.unwrap();
    orphan(&client, HOUR_MS).await;
    stop(running).await;

    let restarted = machines[0].restart(Vec::new()).await;
    let client = restarted.node.client();
    until_gone(&client).await;
    let status = client.shard(foreign).await.unwrap().time_to_live(own, false).await.unwrap();
    assert!(status.unwrap().remaining_ms > HOUR_MS / 2);
    restarted.stop().await;
}

#[cfg_attr(not(madsim), tokio::test(flavor = "multi_thread"))]
#[cfg_attr(madsim, madsim::test)]
async fn a_resize_does_not_renew_the_copy_of_an_ended_lease() {
    let dir = tempfile::tempdir().unwrap();
    let running = start(&machines::<1>(&dir), 2).await;
    let client = running[0].node.client();
    orphan(&client, HOUR_MS).await;
    resize(&client, ResizeRequest::Start { shards: 1, mb_per_s: None }).await;
    wait_for(&client, |phase| phase == ResizePhase::Done).await;
    until_gone(&client).await;
    stop(running).await;
}

#[cfg_attr(not(madsim), tokio::test(flavor = "multi_thread"))]
#[cfg_attr(madsim, madsim::test)]
async fn a_resize_gives_a_lease_of_one_shard_a_home() {
    let dir = tempfile::tempdir().unwrap();
    let running = start(&machines::<1>(&dir), 2).await;
    let (client, own) = (running[0].node.client(), LeaseId::new(7));
    let foreign = 1 - client.sharded().await.unwrap().router().shard_for_lease(own).get();
    client.shard(ShardId::new(foreign)).await.unwrap().grant(Some(own), HOUR_MS).await.unwrap();
    resize(&client, ResizeRequest::Start { shards: 3, mb_per_s: None }).await;
    wait_for(&client, |phase| phase == ResizePhase::Done).await;
    assert_eq!(client.keep_alive(vec![own]).await.unwrap(), [Some(HOUR_MS)]);
    stop(running).await;
}
