//! Damaged files on one node of three: clients get the right answers, and the replica is rebuilt.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use aspen_client::Client;
use aspen_core::request::integrity::{Pace, VerifyGroup};
use aspen_core::{
    ErrorKind, GroupId, Key, KeyRange, KeyValueStore, LogIndex, Operation, Proposal, ProposalBatch,
    ScanRequest, ShardId, Value, WriteCommand, codec, runtime,
};
use aspen_storage::state::StateFormat;
use aspen_storage::{
    Entry, EntryPayload, Position, SqliteStateMachine, StateMachine, StateOptions,
};
use aspen_tests::workload::SeededRandom;
use aspen_tests::{ProcessCluster, program};
use serde_json::{Value as Json, json};

use crate::ports::free_address;
use crate::shell::{aspen, eventually, output, read, scrape, with};

const KEYS: u64 = 300;
const BALANCE: &str = "balance=1000";

fn run(cluster: &ProcessCluster, command: &str) -> Result<String, String> {
    output(&mut aspen(&cluster.ticket(), command))
}

/// Returns the cluster and the address of node 1's metrics.
async fn start_with_metrics(nodes: u64) -> (ProcessCluster, String) {
    let address = free_address().to_string();
    let flags = vec!["--ops-listen".to_owned(), address.clone()];
    let cluster =
        ProcessCluster::start_with(
            nodes,
            move |id| if id == 1 { flags.clone() } else { Vec::new() },
        );
    (cluster.await, address)
}

fn wait_for_metric(address: &str, line: &str) {
    eventually(|| with(&format!("\n{line}"), scrape(address)?));
}

/// Writes the keys, and purges the log of node 1, so that only a snapshot can replace its state.
async fn fill(cluster: &ProcessCluster) -> Client {
    let client = cluster.client().await;
    let put = |number| {
        Operation::put(
            Key::new(format!("account/{number:04}")).unwrap(),
            Value::try_from(BALANCE).unwrap(),
        )
    };
    client.write(WriteCommand::Batch { operations: (0..KEYS).map(put).collect() }).await.unwrap();
    for group in ["meta", "shard-0"] {
        eventually(|| run(cluster, &format!("cluster transfer --to 1 --group {group}")));
        eventually(|| run(cluster, &format!("cluster snapshot --group {group}")));
    }
    client
}

async fn assert_balances(client: &Client) {
    let page = client.scan(ScanRequest::new(KeyRange::prefix("account/"))).await.unwrap();
    let right = page.entries.iter().filter(|entry| entry.value.as_bytes() == BALANCE.as_bytes());
    assert_eq!((right.count() as u64, page.entries.len() as u64), (KEYS, KEYS));
}

fn files(directory: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let mut files: Vec<_> =
        paths.flat_map(|it| if it.is_dir() { files(&it) } else { vec![it] }).collect();
    files.sort();
    files
}

/// Flips a bit in every copy of some text in a group's state.
pub(crate) fn flip(cluster: &ProcessCluster, id: u64, group: &str, text: &str) {
    let mut flipped = 0;
    for path in files(&cluster.node_directory(id).join(group)) {
        if path.file_name().unwrap().to_string_lossy().starts_with("state-") {
            let mut bytes = fs::read(&path).unwrap();
            while let Some(at) = bytes.windows(text.len()).position(|it| it == text.as_bytes()) {
                bytes[at + text.len() - 1] ^= 1;
                flipped += 1;
            }
            fs::write(&path, bytes).unwrap();
        }
    }
    assert!(flipped > 0, "{text} is not in the state of {group}");
}

fn check(cluster: &ProcessCluster, id: u64) -> Result<String, String> {
    output(
        Command::new(program("aspen-node"))
            .args(["check", "--dir"])
            .arg(cluster.node_directory(id)),
    )
}

fn wait_for_integrity(cluster: &ProcessCluster, holds: impl Fn(&Json) -> bool) {
    eventually(|| {
        let text = run(cluster, "cluster status --json")?;
        let status: Json = serde_json::from_str(&text).unwrap();
        let is_online = |node: &Json| node["state"] == "online";
        let are_online = status["nodes"].as_array().unwrap().iter().all(is_online);
        (are_online && holds(&status["integrity"])).then_some(()).ok_or(text)
    });
}

fn wait_until_sound(cluster: &ProcessCluster) {
    let sound = json!({"quarantined": [], "disputed": [], "replicas_without_checksums": 0});
    wait_for_integrity(cluster, |integrity| *integrity == sound);
    eventually(|| run(cluster, "cluster verify"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_damaged_states_are_never_served_and_are_rebuilt() {
    let (mut cluster, metrics) = start_with_metrics(3).await;
    let client = fill(&cluster).await;
    wait_until_sound(&cluster);

    // A read finds this damage, or the start does if the node has left a write-ahead log.
    cluster.terminate(1).await;
    flip(&cluster, 1, "shard-0", BALANCE);
    with("checksum", check(&cluster, 1).unwrap_err()).unwrap();
    let doctor = format!("doctor --dir {}", cluster.node_directory(1).display());
    with("checksum", run(&cluster, &doctor).unwrap_err()).unwrap();
    cluster.restart(1);
    for _ in 0..10 {
        let _ = run(&cluster, "cluster transfer --to 1");
        assert_balances(&client).await;
    }
    wait_until_sound(&cluster);

    // The start finds this damage, and the lost directory.
    cluster.terminate(1).await;
    flip(&cluster, 1, "meta", "aspen_version");
    fs::remove_dir_all(cluster.node_directory(1).join("shard-0")).unwrap();
    cluster.restart(1);
    wait_until_sound(&cluster);
    wait_for_metric(&metrics, "aspen_replica_repairs_total 2");

    // A running node finds this damage in the meta group.
    flip(&cluster, 1, "meta", "replication");
    wait_until_sound(&cluster);
    eventually(|| run(&cluster, "cluster transfer --to 1 --group meta"));
    eventually(|| run(&cluster, "cluster drain-node 3 --undo"));
    assert_balances(&client).await;
    cluster.terminate(1).await;
    check(&cluster, 1).unwrap();
    client.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn process_a_replica_without_a_sound_peer_keeps_its_files_and_waits() {
    let (mut cluster, metrics) = start_with_metrics(3).await;
    let client = fill(&cluster).await;
    wait_until_sound(&cluster);
    eventually(|| run(&cluster, "cluster transfer --to 2"));
    eventually(|| run(&cluster, "cluster snapshot"));
    cluster.terminate_all().await;
    // Node 2 has to replace this file before it can help.
    let snapshot = files(&cluster.node_directory(2).join("shard-0/snapshots")).remove(0);
    let mut bytes = fs::read(&snapshot).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(snapshot, bytes).unwrap();
    flip(&cluster, 1, "shard-0", "aspen_version");
    let database = cluster.node_directory(1).join("shard-0/state-1.db");
    let damaged = fs::read(&database).unwrap();
    cluster.restart(1);
    eventually(|| with("no replica provides a snapshot", run(&cluster, "doctor").unwrap_err()));
    assert!(fs::read(&database).unwrap() == damaged);
    wait_for_metric(&metrics, "aspen_replicas_quarantined 1");
    eventually(|| with("is damaged", run(&cluster, "--timeout 2 kv get other").unwrap_err()));

    // Two of three nodes have no leader until the damaged one is rebuilt.
    cluster.restart(2);
    eventually(|| run(&cluster, "kv set other 1"));
    wait_for_metric(&metrics, "aspen_replica_repairs_total 1");
    assert_balances(&client).await;
    client.close().await;
}

/// Changes a key in a stopped node's state, with valid checksums and at the same log index.
async fn diverge(cluster: &ProcessCluster, id: u64) {
    let (directory, group) =
        (cluster.node_directory(id).join("shard-0"), GroupId::shard(ShardId::new(0)));
    let state = SqliteStateMachine::open_in_format(
        &directory,
        group,
        StateOptions::default(),
        StateFormat::SortedRuns,
    )
    .unwrap();
    let position = state.applied().position.unwrap();
    let delete = WriteCommand::Delete { key: Key::try_from("account/0007").unwrap() };
    let proposals = vec![Proposal {
        session: None,
        command: aspen_core::Command::Transaction(delete.into_transaction().unwrap()),
    }];
    let payload =
        EntryPayload::Batch(codec::encode(&ProposalBatch { time_ms: 0, proposals }).unwrap());
    let later = Position { index: LogIndex::new(u64::from(u32::MAX)), ..position.clone() };
    for entry in
        [Entry { position: later, payload }, Entry { position, payload: EntryPayload::Blank }]
    {
        state.apply(vec![entry]).await.unwrap();
        state.flush().await.unwrap();
    }
    state.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn process_a_disputed_shard_serves_nothing_and_loses_no_replica() {
    let (mut cluster, metrics) = start_with_metrics(2).await;
    let client = fill(&cluster).await;
    wait_until_sound(&cluster);
    cluster.terminate(2).await;
    diverge(&cluster, 2).await;
    cluster.restart(2);
    eventually(|| {
        with("no digest has a majority", run(&cluster, "cluster verify").unwrap_err())?;
        with("\naspen_groups_disputed 1", scrape(&metrics)?)
    });
    with("no majority agrees", run(&cluster, "doctor").unwrap_err()).unwrap();
    for command in ["kv get account/0007", "kv set account/0007 new", "kv scan"] {
        let refusal = || run(&cluster, &format!("--timeout 2 {command}")).unwrap_err();
        eventually(|| with("is disputed", refusal()));
    }
    with(BALANCE, run(&cluster, "kv get account/0008 --stale").unwrap()).unwrap();

    // The dispute outlasts a restart, and the only correct replica is not rebuilt from the other.
    cluster.add(3);
    cluster.terminate(1).await;
    let mark = cluster.node_directory(1).join("shard-0/damaged");
    fs::write(&mark, "a page does not match its checksum").unwrap();
    cluster.restart(1);
    eventually(|| with("may be the only correct replica", run(&cluster, "doctor").unwrap_err()));
    assert!(!cluster.node_directory(3).join("shard-0/copied").exists());

    cluster.terminate_all().await;
    fs::remove_file(mark).unwrap();
    fs::remove_dir_all(cluster.node_directory(2).join("shard-0")).unwrap();
    (1..=3).for_each(|id| cluster.restart(id));
    // The replicas ask for the comparisons that end the dispute and confirm the copies.
    wait_for_metric(&metrics, "aspen_groups_disputed 0");
    cluster.wait_converged().await;
    let mark = cluster.node_directory(3).join("shard-0/copied");
    eventually(|| (!mark.exists()).then_some(()).ok_or("node 3 is not confirmed".to_owned()));
    wait_until_sound(&cluster);
    eventually(|| run(&cluster, "cluster transfer --to 2"));
    assert_balances(&client).await;
    client.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn process_a_comparison_without_a_quorum_ends() {
    let mut cluster = ProcessCluster::start(2).await;
    wait_until_sound(&cluster);
    eventually(|| run(&cluster, "cluster transfer --to 1"));
    let unknown = run(&cluster, "cluster verify --group shard-9").unwrap_err();
    assert!(unknown.contains("the cluster has no shard-9"), "{unknown}");
    let client = cluster.client().await;
    cluster.kill(2);
    let request = VerifyGroup { group: GroupId::shard(ShardId::new(0)), id: 1, pace: Pace::Full };
    let polling = async {
        loop {
            if let Some(ended) = client.request(&request).await.transpose() {
                break ended;
            }
        }
    };
    let ended = runtime::timeout(Duration::from_secs(90), polling).await.expect("it ends");
    assert_eq!(ended.unwrap_err().kind(), ErrorKind::Unavailable);
    client.close().await;
}

/// Nodes 1 and 2 differ while node 3 is down. No comparison runs unless the test asks for it.
async fn dispute_without_node_3(purges: bool) -> (ProcessCluster, Client) {
    let flags = |_| ["--verify-every-ms", "0"].map(String::from).to_vec();
    let mut cluster = ProcessCluster::start_with(3, flags).await;
    let client = fill(&cluster).await;
    wait_until_sound(&cluster);
    cluster.terminate(2).await;
    diverge(&cluster, 2).await;
    cluster.restart(2);
    cluster.terminate(3).await;
    if purges {
        eventually(|| run(&cluster, "kv set other 1"));
        eventually(|| run(&cluster, "cluster transfer --to 1"));
        eventually(|| run(&cluster, "cluster snapshot"));
    }
    eventually(|| with("no digest has a majority", run(&cluster, "cluster verify").unwrap_err()));
    (cluster, client)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn process_a_replica_that_was_down_learns_of_a_dispute() {
    let (mut cluster, client) = dispute_without_node_3(false).await;
    eventually(|| with("is disputed", run(&cluster, "cluster snapshot").unwrap_err()));
    cluster.restart(3);
    eventually(|| run(&cluster, "cluster transfer --to 3"));
    for command in ["kv get account/0007", "kv set other new"] {
        run(&cluster, &format!("--timeout 2 {command}")).unwrap_err();
    }
    // The nodes that are left agree, which does not show that they are right.
    cluster.terminate(2).await;
    eventually(|| with("stays disputed", run(&cluster, "cluster verify").unwrap_err()));
    cluster.restart(2);
    cluster.terminate(3).await;
    with("it is disputed", check(&cluster, 3).unwrap_err()).unwrap();

    // Its digest gives node 1 a majority.
    cluster.restart(3);
    eventually(|| run(&cluster, "cluster verify"));
    wait_until_sound(&cluster);
    assert_balances(&client).await;
    client.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn process_a_disputed_leader_does_not_overwrite_a_lagging_replica() {
    let (mut cluster, client) = dispute_without_node_3(true).await;
    eventually(|| run(&cluster, "cluster transfer --to 1"));
    // Otherwise node 2, which has the whole log, takes over if it reaches node 3 first.
    cluster.terminate(2).await;
    cluster.restart(3);
    eventually(|| {
        with("the receiver may be correct", read(&cluster.node_directory(1).join("log"))?)
    });
    assert!(cluster.node_directory(3).join("shard-0/state-1.db").exists());

    // Nor does a repair, although the replica has never learned of the dispute.
    cluster.terminate(3).await;
    let (state, log) =
        (cluster.node_directory(3).join("shard-0"), cluster.node_directory(3).join("log"));
    fs::write(state.join("damaged"), "a page does not match its checksum").unwrap();
    cluster.restart(3);
    eventually(|| with("may be the only correct replica", read(&log)?));
    assert!(state.join("state-1.db").exists() && !state.join("disputed").exists());

    // Moving it away chooses the other side.
    cluster.terminate(3).await;
    fs::remove_dir_all(&state).unwrap();
    fs::create_dir(&state).unwrap();
    fs::write(state.join("damaged"), "its log does not reach back far enough").unwrap();
    cluster.restart(3);
    eventually(|| state.join("copied").metadata().map_err(|error| error.to_string()));
    client.close().await;
}

/// After the resize, all replicas would agree on the wrong data.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_a_resize_does_not_copy_from_a_replica_that_differs() {
    let mut cluster = ProcessCluster::start(3).await;
    let client = fill(&cluster).await;
    wait_until_sound(&cluster);
    cluster.terminate(1).await;
    diverge(&cluster, 1).await;
    cluster.restart(1);
    for group in ["meta", "shard-0"] {
        eventually(|| run(&cluster, &format!("cluster transfer --to 1 --group {group}")));
    }
    run(&cluster, "shard resize 2").unwrap();
    assert_balances(&client).await;
    client.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn process_a_scheduled_comparison_finds_damage_and_a_single_node_refuses_to_serve() {
    let flags = |_| ["--verify-every-ms", "500"].map(str::to_owned).to_vec();
    let mut cluster = ProcessCluster::start_with(1, flags).await;
    fill(&cluster).await.close().await;
    let snapshots = cluster.node_directory(1).join("meta/snapshots");
    assert_eq!(files(&snapshots).len(), 1);
    flip(&cluster, 1, "shard-0", BALANCE);
    wait_for_integrity(&cluster, |integrity| integrity["quarantined"][0]["blocked_by"].is_string());
    with("there is no other replica", run(&cluster, "kv get account/0001").unwrap_err()).unwrap();

    // Nobody has needed the other group's snapshot file.
    eventually(|| files(&snapshots).is_empty().then_some(()).ok_or("it is still there".to_owned()));

    cluster.terminate(1).await;
    let log = cluster.node_directory(1).join("log");
    let start = read(&log).unwrap().len();
    cluster.restart(1);
    eventually(|| with("restore a backup", read(&log)?.split_off(start)));
}

/// Returns a random file of node 1. The log and each state are as likely as all small files.
fn random_file(cluster: &ProcessCluster, random: &SeededRandom) -> PathBuf {
    let directory = cluster.node_directory(1);
    let mut files = match *random.pick(&["meta", "shard-0", "log.redb", ""]).unwrap() {
        "log.redb" => vec![directory.join("log.redb")],
        "" => files(&directory).into_iter().filter(|it| it.parent() == Some(&directory)).collect(),
        group => files(&directory.join(group)),
    };
    // `log` is the test's record of the node's output.
    files.retain(|path| path.metadata().unwrap().len() > 0 && !path.ends_with("log"));
    random.pick(&files).unwrap().clone()
}

/// Waits until node 1 leads its shard, or has refused to run and said what to do.
fn serves_or_explains(cluster: &ProcessCluster, output_start: usize, damaged: &Path) -> bool {
    eventually(|| {
        let output = read(&cluster.node_directory(1).join("log"))?;
        let exit = output[output_start..].lines().find(|line| line.starts_with("aspen-node: "));
        match exit {
            // The damage may look like the file of another node, cluster or version.
            Some(_) if damaged.ends_with("identity.json") => Ok(false),
            Some(line) => with("new id", line.to_owned()).map(|_| false),
            None => run(cluster, "--timeout 2s cluster transfer --to 1").map(|_| true),
        }
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes minutes; `cargo xtask test --full` runs it"]
async fn process_soak_200_damaged_bytes() {
    let mut cluster = ProcessCluster::start(3).await;
    let client = fill(&cluster).await;
    let random = SeededRandom::new(200);
    for round in 0..200 {
        wait_until_sound(&cluster);
        cluster.kill(1);
        let path = random_file(&cluster, &random);
        let intact = fs::read(&path).unwrap();
        let (mut bytes, at) = (intact.clone(), random.below(intact.len() as u64) as usize);
        bytes[at] ^= 1 << random.below(8);
        fs::write(&path, bytes).unwrap();
        eprintln!("round {round}: byte {at} of {}", path.display());
        let output_start = read(&cluster.node_directory(1).join("log")).unwrap().len();
        cluster.restart(1);
        if !serves_or_explains(&cluster, output_start, &path) {
            // It has not talked to anybody, so the next round can go on with the same node.
            eprintln!("round {round}: the node asks to be replaced");
            cluster.kill(1);
            fs::write(&path, intact).unwrap();
            cluster.restart(1);
        }
        assert_balances(&client).await;
        eventually(|| run(&cluster, "cluster snapshot"));
    }
    wait_until_sound(&cluster);
    client.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn process_a_repair_reports_its_progress() {
    let Some(mut cluster) = ProcessCluster::start(3).await.with_sync_delays() else { return };
    fill(&cluster).await.close().await;
    cluster.terminate(1).await;
    flip(&cluster, 1, "shard-0", "aspen_version");
    // Keeps the node installing the snapshot for a few seconds.
    cluster.delay_syncs(1, Duration::from_secs(1));
    cluster.restart(1);
    wait_for_integrity(&cluster, |integrity| {
        let repair = &integrity["quarantined"][0];
        repair["total_bytes"].as_u64() > Some(KEYS)
            && repair["received_bytes"] == repair["total_bytes"]
    });
    cluster.delay_syncs(1, Duration::ZERO);
    wait_until_sound(&cluster);
}
