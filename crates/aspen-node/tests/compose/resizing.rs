//! Changes of the number of shards while clients work.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use aspen_client::Client;
use aspen_client::txn::{Database, Transaction, TransactionError};
use aspen_core::{
    Caller, ClientRequest, ClientResponse, ControlRequest, ControlResponse, EndpointKey, GroupId,
    Key, KeyRange, KeyValueStore, Projection, ReadError, ResizePhase, ResizeRequest, ResizeStatus,
    Revision, Rights, ScanRequest, Value, Watch, WatchAdd, WatchChange, WatchFilter, WatchId,
    WatchPoll, WatchPollError, WatchReply, WatchRequest, WatchStream, WatchUpdate, runtime,
};
use aspen_node::compose::ComposedNode;

use crate::cluster::PATIENCE;
use crate::sharding::{check, fill, key, machines, start, stop};

pub(crate) async fn resize(client: &Client, request: ResizeRequest) -> ResizeStatus {
    match client.control(ControlRequest::Resize(request)).await.unwrap() {
        ControlResponse::Resize(Some(status)) => *status,
        other => panic!("{other:?}"),
    }
}

/// Waits until a change of the number of shards has come so far.
pub(crate) async fn wait_for(client: &Client, is_reached: impl Fn(ResizePhase) -> bool) {
    let mut last = None;
    let waited = runtime::timeout(PATIENCE, async {
        loop {
            let answer = client.control(ControlRequest::Resize(ResizeRequest::Status)).await;
            let Ok(ControlResponse::Resize(Some(status))) = answer else { continue };
            if is_reached(status.phase) {
                return;
            }
            last = Some(status);
            runtime::sleep(Duration::from_millis(20)).await;
        }
    });
    if waited.await.is_err() {
        panic!("it stays so: {last:?}");
    }
}

/// Counts one of its keys up until it is told to stop; returns how far it came.
async fn count(client: Client, own: u32, stopped: Arc<AtomicBool>) -> (u32, u64, Revision) {
    let (mut number, mut revision) = (0_u64, Revision::ZERO);
    while !stopped.load(Ordering::Relaxed) {
        number += 1;
        let value = Value::try_from(number.to_string().as_str()).unwrap();
        let written = client.set(key(own), value).await.unwrap().revision;
        assert!(written > revision, "{written} after {revision}");
        revision = written;
    }
    (own, number, revision)
}

#[cfg_attr(not(madsim), tokio::test(flavor = "multi_thread"))]
#[cfg_attr(madsim, madsim::test)]
async fn the_number_of_shards_changes_while_clients_write() {
    let dir = tempfile::tempdir().unwrap();
    let machines = machines::<3>(&dir);
    let running = start(&machines, 1).await;
    fill(&running[0]).await;
    let stopped = Arc::new(AtomicBool::new(false));
    let writers: Vec<_> = (100..106)
        .map(|own| {
            let client = running[own as usize % 3].node.client();
            runtime::spawn(count(client, own, stopped.clone()))
        })
        .collect();
    let client = running[1].node.client();
    for shards in [4, 2] {
        let begun = resize(&client, ResizeRequest::Start { shards, mb_per_s: None }).await;
        assert_eq!(begun.to, shards);
        wait_for(&client, |phase| phase == ResizePhase::Done).await;
        while shard_count(&client).await != usize::from(shards) {
            runtime::sleep(Duration::from_millis(20)).await;
        }
        client.get(key(1)).await.unwrap().unwrap();
    }
    stopped.store(true, Ordering::Relaxed);
    for writer in writers {
        let (own, number, revision) = writer.await.unwrap();
        for node in &running {
            let found = node.node.client().get(key(own)).await.unwrap().unwrap();
            assert_eq!(found.value, Value::try_from(number.to_string().as_str()).unwrap());
            assert_eq!((found.mod_revision, found.version), (revision, number));
        }
    }
    let all =
        ScanRequest { projection: Projection::CountOnly, ..ScanRequest::new(KeyRange::all()) };
    assert_eq!(client.scan(all).await.unwrap().count, 66);
    for own in 100..106 {
        client.delete(key(own)).await.unwrap();
    }
    check(&running[2]).await;
    stop(running).await;
}

/// Moves money between accounts in all shards, and checks that none is lost, until it is told to
/// stop.
async fn move_money(database: Database, own: u32, stopped: Arc<AtomicBool>) {
    while !stopped.load(Ordering::Relaxed) {
        let run = database.run(async |tx| {
            let balances = [balance(&tx, own).await?, balance(&tx, (own + 1) % ACCOUNTS).await?];
            let mut total = balances[0] + balances[1];
            for other in (2..ACCOUNTS).map(|ahead| (own + ahead) % ACCOUNTS) {
                total += balance(&tx, other).await?;
            }
            put(&tx, own, balances[0] - 1)?;
            put(&tx, (own + 1) % ACCOUNTS, balances[1] + 1)?;
            Ok::<_, TransactionError>(total)
        });
        // Only what was read by a transaction that committed is one state.
        assert_eq!(run.await.unwrap(), i64::from(ACCOUNTS) * 100, "money is lost or made");
    }
}

const ACCOUNTS: u32 = 5;

fn account(number: u32) -> Key {
    Key::try_from(format!("account{number}").as_str()).unwrap()
}

async fn balance(tx: &Transaction, number: u32) -> Result<i64, TransactionError> {
    let entry = tx.get(&account(number)).await?;
    Ok(entry.map_or(100, |value| str::from_utf8(value.as_bytes()).unwrap().parse().unwrap()))
}

fn put(tx: &Transaction, number: u32, balance: i64) -> Result<(), TransactionError> {
    tx.set(account(number), Value::try_from(balance.to_string().as_str()).unwrap())
}

/// Checks that a watch tells every version of every key once, in order, until it has told the last.
async fn check_watch(mut stream: WatchStream) {
    let mut versions = BTreeMap::<Key, u64>::new();
    loop {
        let WatchUpdate::Events { events, .. } = stream.next().await.unwrap() else { continue };
        for event in events {
            let WatchChange::Put(entry) = event.change else { return };
            let version = versions.entry(entry.key.clone()).or_default();
            assert_eq!(entry.version, *version + 1, "{} {versions:?}", entry.key);
            *version = entry.version;
        }
    }
}

#[cfg_attr(not(madsim), tokio::test(flavor = "multi_thread"))]
#[cfg_attr(madsim, madsim::test)]
async fn transactions_and_watches_go_on_when_the_coordinator_is_lost() {
    let dir = tempfile::tempdir().unwrap();
    let machines = machines::<3>(&dir);
    let mut running = start(&machines, 2).await;
    let leader = running.iter().position(|node| {
        let meta = node.node.groups().into_iter().find(|it| it.id() == GroupId::META);
        meta.is_some_and(|meta| meta.leader() == Some(node.node.id()))
    });
    let lost = running.remove(leader.unwrap());
    let client = running[0].node.client();
    let request = WatchRequest::new(KeyRange::prefix("account"));
    let watching = runtime::spawn(check_watch(client.watch(request).await.unwrap()));
    let stopped = Arc::new(AtomicBool::new(false));
    let tellers: Vec<_> = (0..3)
        .map(|own| {
            let client = running[own as usize % 2].node.client();
            let database = Database::new(Arc::new(client));
            runtime::spawn(move_money(database, own, stopped.clone()))
        })
        .collect();
    resize(&client, ResizeRequest::Start { shards: 3, mb_per_s: None }).await;
    wait_for(&client, |phase| phase != ResizePhase::Preparing).await;
    lost.stop().await;
    wait_for(&client, |phase| phase == ResizePhase::Done).await;
    runtime::sleep(Duration::from_millis(200)).await;
    stopped.store(true, Ordering::Relaxed);
    for teller in tellers {
        teller.await.unwrap();
    }
    client.delete(account(0)).await.unwrap();
    runtime::timeout(PATIENCE, watching).await.unwrap().unwrap();
    stop(running).await;
}

async fn shard_count(client: &Client) -> usize {
    let map = match client.control(ControlRequest::Shards).await.unwrap() {
        ControlResponse::Shards(map) => map,
        other => panic!("{other:?}"),
    };
    map.shards.len()
}

const FIRST_GROUP: GroupId = GroupId::from_raw(1);

/// Polls the first shard at a node. The first poll of a session adds a watch after a revision.
async fn poll(
    node: &ComposedNode,
    (session, sequence): (u64, u64),
    after: Revision,
) -> Result<WatchReply, WatchPollError> {
    let (range, filter) = (KeyRange::all(), WatchFilter::default());
    let watch = WatchAdd { id: WatchId(1), range, filter, previous: false, after: Some(after) };
    let add = Vec::from_iter((sequence == 0).then_some(watch));
    let poll = WatchPoll { session, sequence, add, remove: Vec::new(), wait_ms: 30_000 };
    let caller =
        Caller { endpoint: EndpointKey::new([99; 32]), rights: Rights::Read, expires_ms: None };
    let request = ClientRequest::Watch { group: FIRST_GROUP, poll };
    match node.requests().handle(caller, vec![request]).await.pop() {
        Some(ClientResponse::Watch(answer)) => answer,
        other => panic!("{other:?}"),
    }
}

/// A poll waited at a replica that lacked the last change, while its node learned that the keys had
/// moved. It answered that it had told all, and the watch went on in the new shards with a gap.
#[cfg_attr(not(madsim), tokio::test(flavor = "multi_thread"))]
#[cfg_attr(madsim, madsim::test)]
async fn a_replica_that_lags_does_not_send_a_watch_on() {
    let dir = tempfile::tempdir().unwrap();
    let machines = machines::<3>(&dir);
    let running = start(&machines, 1).await;
    let (lagging, client) = (&running[2].node, running[0].node.client());
    poll(lagging, (1, 0), Revision::ZERO).await.unwrap();
    *machines[2].net.cut_off.lock() = Some((lagging.id(), FIRST_GROUP));
    let moving = async {
        client.set(key(1), Value::default()).await.unwrap();
        resize(&client, ResizeRequest::Start { shards: 2, mb_per_s: None }).await;
        wait_for(&client, |phase| phase == ResizePhase::Done).await;
        while lagging.shards().unwrap().shards.len() != 2 {
            runtime::sleep(Duration::from_millis(20)).await;
        }
        // A node that stops ends the polls that wait.
        lagging.stop().await;
    };
    let (answer, ()) = tokio::join!(poll(lagging, (1, 1), Revision::ZERO), moving);
    assert!(!matches!(answer, Err(WatchPollError::Read(ReadError::Moved(_)))), "{answer:?}");
    stop(running).await;
}

#[cfg_attr(not(madsim), tokio::test(flavor = "multi_thread"))]
#[cfg_attr(madsim, madsim::test)]
async fn the_rate_of_a_resize_stays_until_another_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let running = start(&machines::<3>(&dir), 1).await;
    let client = running[0].node.client();
    // Ten seconds at the first rate.
    for number in 0..20 {
        client.set(key(number), Value::new(vec![0; 500_000]).unwrap()).await.unwrap();
    }
    for (mb_per_s, expected) in [(Some(1), Some(1)), (None, Some(1)), (Some(0), None)] {
        let status = resize(&client, ResizeRequest::Start { shards: 2, mb_per_s }).await;
        assert_eq!(status.mb_per_s_max.map(u32::from), expected);
    }
    wait_for(&client, |phase| phase == ResizePhase::Done).await;
    stop(running).await;
}
