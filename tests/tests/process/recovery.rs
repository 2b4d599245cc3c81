//! Clusters that have lost their majority for good, and go on with one of their nodes.
//!
//! Invariants: the recovered node has every acknowledged write that its log held; it serves, and
//! new nodes join it; a node of the old cluster does not get in.

use std::path::Path;
use std::process::{Command, Output};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use aspen_client::{Client, ClientOptions};
use aspen_core::{
    CommitReply, CommitStep, Consistency, Key, KeyValueStore, NodeId, Operation, Participant,
    ReadRequest, Revision, ShardId, Transaction, TransactionId, Value,
};
use aspen_tests::{ProcessCluster, program};
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use crate::damage::flip;
use crate::operator::snapshot;
use crate::shell::{aspen, output};
use crate::upgrade::released;

/// How many clients write at the same time.
const WRITERS: usize = 4;

/// How long an event may take.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Runs the command on a node's directory; nobody answers its question.
fn recover(dir: &Path, options: &[&str]) -> (Option<i32>, String) {
    let mut command = Command::new(program("aspen-node"));
    command.args(["recover", "--dir"]).arg(dir).args(options).stdin(std::process::Stdio::null());
    let Output { status, stdout, stderr } = command.output().unwrap();
    let text = [stdout, stderr].concat();
    (status.code(), String::from_utf8(text).unwrap())
}

/// So little log is kept that new nodes need a snapshot.
fn short_log(_: u64) -> Vec<String> {
    ["--log-bytes-kept", "20000"].map(str::to_owned).into()
}

/// Recovers a stopped node of `old` and starts it as the first one of a cluster of its own.
async fn recovered(old: &ProcessCluster, id: u64) -> ProcessCluster {
    let (code, text) = recover(&old.node_directory(id), &["--yes"]);
    assert_eq!(code, Some(0), "{text}");
    let mut cluster = ProcessCluster::new(short_log);
    std::fs::rename(old.node_directory(id), cluster.node_directory(id)).unwrap();
    cluster.add(id);
    cluster.wait_converged().await;
    cluster
}

/// A client that gives up soon, since its cluster will not come back.
async fn impatient(ticket: &str) -> Client {
    let options = ClientOptions { request_timeout_ms: 2_000, ..ClientOptions::default() };
    Client::connect_with(ticket.parse().unwrap(), options).await.unwrap()
}

/// Clients that write new keys and remember which writes were acknowledged.
struct Writers {
    client: Client,
    acknowledged: Arc<Mutex<Vec<(Key, Revision)>>>,
    stop: Arc<AtomicBool>,
    tasks: Vec<JoinHandle<()>>,
}

impl Writers {
    async fn start(cluster: &ProcessCluster) -> Self {
        let client = impatient(&cluster.ticket()).await;
        let (acknowledged, stop) = (Arc::default(), Arc::new(AtomicBool::new(false)));
        let writer = |writer| {
            let (client, stop) = (client.clone(), Arc::clone(&stop));
            let acknowledged: Arc<Mutex<Vec<_>>> = Arc::clone(&acknowledged);
            tokio::spawn(async move {
                for number in 0.. {
                    let key = Key::new(format!("{writer}/{number:08}")).unwrap();
                    let written = client.set(key.clone(), Value::default()).await;
                    if let Ok(written) = written {
                        acknowledged.lock().push((key, written.revision));
                    }
                    if stop.load(Ordering::SeqCst) {
                        return;
                    }
                }
            })
        };
        let tasks = (0..WRITERS).map(writer).collect();
        Self { client, acknowledged, stop, tasks }
    }

    async fn more_writes(&self, cluster: &ProcessCluster) {
        let target = self.acknowledged.lock().len() + 300;
        let reached = async {
            while self.acknowledged.lock().len() < target {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        if tokio::time::timeout(TIMEOUT, reached).await.is_err() {
            cluster.fail("writes made no progress");
        }
    }

    /// Ends writes that can never be acknowledged; returns those that were.
    async fn finish(self) -> Vec<(Key, Revision)> {
        self.stop.store(true, Ordering::SeqCst);
        self.tasks.iter().for_each(JoinHandle::abort);
        self.client.close().await;
        std::mem::take(&mut *self.acknowledged.lock())
    }
}

/// The acknowledged writes up to the last one that the node has are all there. Returns how many it
/// lacks.
async fn check(client: &Client, acknowledged: &[(Key, Revision)]) -> usize {
    let mut missing = Vec::new();
    let mut last = Revision::ZERO;
    for writes in acknowledged.chunks(500) {
        let keys = writes.iter().map(|(key, _)| key.clone()).collect();
        let read = ReadRequest { keys, consistency: Consistency::Linearizable };
        let found = client.read(read).await.unwrap().values;
        for ((_, revision), found) in writes.iter().zip(found) {
            match found {
                Some(found) => last = last.max(found.mod_revision),
                None => missing.push(*revision),
            }
        }
    }
    assert!(missing.iter().all(|revision| *revision > last), "{missing:?} up to {last}");
    missing.len()
}

/// A leader has acknowledged every write itself. Its last snapshot names the old members.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn process_a_recovered_leader_has_every_acknowledged_write_and_gets_new_followers() {
    let mut old = ProcessCluster::start_with(3, short_log).await;
    let writers = Writers::start(&old).await;
    writers.more_writes(&old).await;
    snapshot(&old).await;
    writers.more_writes(&old).await;
    let left = old.wait_leader(|_| true).await;
    let lost: Vec<u64> = old.ids().into_iter().filter(|id| *id != left).collect();
    lost.iter().for_each(|id| old.kill(*id));
    let old_ticket = old.ticket();
    let (code, text) = recover(&old.node_directory(left), &["--yes"]);
    assert!(code == Some(1) && text.contains("in use by process"), "{text}");
    old.kill(left);
    let acknowledged = writers.finish().await;

    let (code, text) = recover(&old.node_directory(left), &[]);
    assert_eq!(code, Some(3), "{text}");
    assert!(text.contains("this node") && text.contains("Nothing was changed"), "{text}");
    let mut cluster = recovered(&old, left).await;
    let client = cluster.client().await;
    assert_eq!(check(&client, &acknowledged).await, 0);

    // An old node comes back with its directory, finds the recovered one and is told why not.
    old.restart(lost[0]);
    let refused = async {
        while !old.logs().contains("use a ticket of this cluster, with an empty directory") {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    if tokio::time::timeout(TIMEOUT, refused).await.is_err() {
        old.fail("the old node was not refused");
    }
    let refused = impatient(&old_ticket).await;
    let error = refused.get(acknowledged[0].0.clone()).await.unwrap_err().to_string();
    assert!(error.contains("cluster"), "{error}");
    refused.close().await;

    [4, 5].iter().for_each(|id| cluster.add(*id));
    cluster.wait_converged().await;
    client.close().await;
    cluster.kill(left);
    cluster.wait_leader(|id| id != left).await;
    let client = cluster.client().await;
    assert_eq!(check(&client, &acknowledged).await, 0, "the new nodes have everything too");
    client.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_a_recovered_follower_has_every_write_up_to_its_last() {
    let mut old = ProcessCluster::start(3).await;
    let writers = Writers::start(&old).await;
    writers.more_writes(&old).await;
    let leader = old.wait_leader(|_| true).await;
    let left = old.ids().into_iter().find(|id| *id != leader).unwrap();
    old.kill_all();
    let acknowledged = writers.finish().await;
    let cluster = recovered(&old, left).await;
    let client = cluster.client().await;
    assert!(check(&client, &acknowledged).await < acknowledged.len());
    client.set(acknowledged[0].0.clone(), Value::default()).await.unwrap();
    client.close().await;
}

/// The directory of a node with an older state format is recovered by this version.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_a_node_of_a_released_cluster_is_recovered() {
    let directory = tempfile::tempdir().unwrap();
    let Some(program) = released("68f65a33", directory.path()) else { return };
    let mut old = ProcessCluster::of_program(program);
    old.launch(3).await;
    let writers = Writers::start(&old).await;
    writers.more_writes(&old).await;
    let leader = old.wait_leader(|_| true).await;
    old.ids().into_iter().filter(|id| *id != leader).for_each(|id| old.kill(id));
    old.kill(leader);
    let acknowledged = writers.finish().await;
    let cluster = recovered(&old, leader).await;
    let client = cluster.client().await;
    assert_eq!(check(&client, &acknowledged).await, 0);
    client.close().await;
}

fn key(number: u32) -> Key {
    Key::try_from(format!("key/{number:04}").as_str()).unwrap()
}

/// Prepares a transaction in one shard whose outcome another shard would have decided.
async fn prepare(client: &Client, shard: ShardId, deciding_shard: ShardId, key: Key) {
    let transaction = Transaction {
        success: vec![Operation::put(key, Value::default())],
        ..Transaction::default()
    };
    let begun_ms = aspen_core::runtime::unix_time_ms();
    let id = TransactionId { begun_ms, nonce: [1; 16] };
    let step = CommitStep::Prepare { id, coordinator: deciding_shard, lock_ms: 1_000, transaction };
    let shards = client.sharded().await.unwrap();
    let reply = shards.shard(shard).unwrap().commit_step(step).await.unwrap();
    assert!(matches!(reply, CommitReply::Prepared { .. }), "{reply:?}");
}

/// Each of three nodes has some of the shards. The recovered one keeps its own, and serves the
/// others empty; a transaction that one of these would have decided is aborted.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_a_recovered_node_serves_the_shards_that_it_had_and_empty_ones() {
    let mut old = ProcessCluster::start_with(3, |id| match id {
        1 => ["--shards", "6", "--replication", "1"].map(str::to_owned).into(),
        _ => Vec::new(),
    })
    .await;
    let client = old.client().await;
    for number in 0..60 {
        client.set(key(number), Value::default()).await.unwrap();
    }
    let shards = client.status().await.unwrap().shards.unwrap().shards;
    let is_held = |shard: ShardId| shards[usize::from(shard.get())].replicas == [NodeId::new(3)];
    let router = client.sharded().await.unwrap().router();
    let owner = |number: &u32| router.shard_for_key(key(*number).as_bytes());
    let (held, lost): (Vec<u32>, Vec<u32>) = (0..60).partition(|number| is_held(owner(number)));
    assert!(!held.is_empty() && !lost.is_empty(), "{shards:?}");
    prepare(&client, owner(&held[0]), owner(&lost[0]), key(held[0])).await;
    client.close().await;
    old.kill_all();

    let (code, text) = recover(&old.node_directory(3), &[]);
    assert_eq!(code, Some(3), "{text}");
    for shard in &shards {
        let is_lost = |line: &str| line.starts_with(&format!("{} ", shard.group));
        let line = text.lines().find(|line| is_lost(line)).unwrap();
        assert_eq!(line.contains("its keys are lost"), !is_held(shard.shard), "{text}");
    }
    let mut cluster = recovered(&old, 3).await;
    let client = cluster.client().await;
    for number in 0..60 {
        let found = client.get(key(number)).await.unwrap();
        assert_eq!(found.map(|found| found.version), held.contains(&number).then_some(1));
        client.set(key(number), Value::default()).await.unwrap();
    }
    [4, 5].iter().for_each(|id| cluster.add(*id));
    cluster.wait_converged().await;
    for number in 0..60 {
        assert!(client.get(key(number)).await.unwrap().is_some());
    }
    client.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_a_damaged_shard_is_left_out_once_it_is_moved_away() {
    let mut old = ProcessCluster::start_with(1, |_| vec!["--shards".into(), "2".into()]).await;
    let client = old.client().await;
    for number in 0..20 {
        client.set(key(number), Value::try_from("a value").unwrap()).await.unwrap();
    }
    let router = client.sharded().await.unwrap().router();
    client.close().await;
    output(&mut aspen(&old.ticket(), "cluster snapshot --group shard-1")).unwrap();
    old.terminate(1).await;
    flip(&old, 1, "shard-1", "a value");
    let (dir, state) = (old.node_directory(1), old.node_directory(1).join("shard-1"));
    let (code, text) = recover(&dir, &["--yes"]);
    assert!(code == Some(1) && text.contains(&format!("move {}", state.display())), "{text}");

    std::fs::rename(state, old.directory().join("damaged")).unwrap();
    let (code, text) = recover(&dir, &[]);
    assert!(code == Some(3) && text.contains("shard-1    nothing: its keys are lost"), "{text}");
    let cluster = recovered(&old, 1).await;
    let client = cluster.client().await;
    for key in (0..20).map(key) {
        let is_kept = router.shard_for_key(key.as_bytes()) == ShardId::new(0);
        assert_eq!(client.get(key.clone()).await.unwrap().is_some(), is_kept, "{key:?}");
        client.set(key, Value::default()).await.unwrap();
    }
    client.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_what_needs_no_recovery_is_refused() {
    let mut cluster = ProcessCluster::start(1).await;
    cluster.terminate(1).await;
    let (code, text) = recover(&cluster.node_directory(1), &["--yes"]);
    assert!(code == Some(1) && text.contains("needs no recovery"), "{text}");
    let (code, text) = recover(cluster.directory(), &["--yes"]);
    assert!(code == Some(1) && text.contains("is not a node's data directory"), "{text}");
    cluster.restart(1);
    cluster.wait_converged().await;
}
