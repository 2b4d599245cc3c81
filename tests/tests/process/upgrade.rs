//! Rolling upgrades of clusters of earlier releases while clients work.
//!
//! Invariants: transfers keep the sum and nothing acknowledged is lost, in any mixture of versions.
//! A node can be downgraded until the upgrade is finished, and not afterwards.

use std::path::{Path, PathBuf};
use std::process::Command;

use aspen_core::capability::{Capabilities, Capability};
use aspen_tests::{ProcessCluster, skip};
use serde::Deserialize;
use serde_json::{Value as Json, json};

use crate::load::Load;
use crate::shell::{Daemon, aspen, eventually, output, read, with};

/// The commit of the last release.
pub(crate) const LAST_RELEASE: &str = "149acfec";

/// The version that the last release reports.
const LAST_VERSION: &str = "0.1.5";

const THIS_VERSION: &str = env!("CARGO_PKG_VERSION");

/// Unpacks the binaries of a release and returns its `aspen-node`; skips the test without them.
pub(crate) fn released(commit: &str, into: &Path) -> Option<PathBuf> {
    let releases = std::env::var_os("ASPEN_TEST_RELEASES").unwrap_or("target/releases".into());
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let archive = root.join(releases).join(commit).join("programs.tar.xz");
    if !archive.exists() {
        let reason = format!("{} is missing; `cargo xtask releases` builds it", archive.display());
        skip("releases", &reason);
        return None;
    }
    output(Command::new("tar").arg("-xf").arg(archive).arg("-C").arg(into)).unwrap();
    Some(into.join("aspen-node"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_a_released_cluster_is_upgraded_node_by_node() {
    let directory = tempfile::tempdir().unwrap();
    let Some(program) = released("5435214", directory.path()) else { return };
    let mut cluster = ProcessCluster::of_program(program);
    cluster.launch(3).await;
    let load = Load::start(&cluster, &["transactions", "leases"], 7).await;
    load.more_writes(100, &cluster).await;
    for id in cluster.ids() {
        cluster.upgrade(id).await;
        cluster.wait_converged().await;
        load.more_writes(100, &cluster).await;
    }
    load.finish(&cluster).await;
}

fn run(cluster: &ProcessCluster, command: &str) -> Result<String, String> {
    output(&mut aspen(&cluster.ticket(), command))
}

fn assert_refused(cluster: &ProcessCluster, command: &str, reason: &str) {
    eventually(|| with(reason, run(cluster, command).unwrap_err()));
}

fn wait_for_status(cluster: &ProcessCluster, holds: impl Fn(&Json) -> bool) -> Json {
    eventually(|| {
        let text = run(cluster, "cluster upgrade status --json")?;
        serde_json::from_str(&text).ok().filter(&holds).ok_or(text)
    })
}

fn finishes_at_ms(cluster: &ProcessCluster) -> u64 {
    let status = wait_for_status(cluster, |status| status["finishes_at_ms"].is_u64());
    status["finishes_at_ms"].as_u64().unwrap()
}

/// Waits until the nodes, in the order of their ids, are online and run these versions.
fn wait_for_versions(cluster: &ProcessCluster, versions: [&str; 3]) -> Json {
    wait_for_status(cluster, |status| {
        let runs = |(node, version): (&Json, &str)| {
            node["state"] == "online" && node["version"] == version
        };
        status["nodes"].as_array().is_some_and(|nodes| {
            nodes.len() == versions.len() && nodes.iter().zip(versions).all(runs)
        })
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_the_last_release_is_upgraded_and_downgraded_under_load() {
    upgrade_and_downgrade(LAST_RELEASE, LAST_VERSION).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_a_release_with_fewer_capabilities_is_upgraded_and_downgraded_under_load() {
    upgrade_and_downgrade("92c0b773", "0.1.3").await;
}

/// Waits until a node has rewritten the states of its shard and of the meta group.
fn wait_until_migrated(cluster: &ProcessCluster, id: u64) {
    let log = cluster.node_directory(id).join("log");
    eventually(|| {
        let log = read(&log)?;
        let migrated =
            log.lines().filter(|it| it.contains("migrated a") && it.contains("SortedRuns"));
        (migrated.count() == 2).then_some(()).ok_or(log.clone())
    });
}

/// Finishing the upgrade enables the capabilities that were added since the version `old`. If there
/// are none, the upgrade counts as finished throughout, and a downgrade remains possible.
async fn upgrade_and_downgrade(commit: &str, old: &str) {
    let directory = tempfile::tempdir().unwrap();
    let Some(program) = released(commit, directory.path()) else { return };
    let mut cluster = ProcessCluster::of_program(program.clone());
    cluster.launch(3).await;
    let load = Load::start(&cluster, &["transactions", "leases"], 7).await;
    let mut versions = [old; 3];
    let enabled = wait_for_versions(&cluster, versions)["enabled"].clone();
    let added = Capabilities::supported().without(&Capabilities::deserialize(&enabled).unwrap());

    let new = THIS_VERSION;
    for (id, version) in [(1, new), (2, new), (1, old), (3, new), (1, new)] {
        if version == old {
            cluster.downgrade(id).await;
        } else {
            cluster.upgrade(id).await;
        }
        cluster.wait_converged().await;
        load.more_writes(50, &cluster).await;
        versions[id as usize - 1] = version;
        let status = wait_for_versions(&cluster, versions);
        assert_eq!((&status["enabled"], &status["pending"]), (&enabled, &json!(added)));
        assert_eq!(status["finished"], added.is_empty());
        if !added.is_empty() && versions.contains(&old) {
            let reason = format!("runs {old} without {added}");
            assert_refused(&cluster, "cluster upgrade finish", &reason);
        }
    }

    eventually(|| run(&cluster, "cluster upgrade finish"));
    let all = json!(Capabilities::supported());
    wait_for_status(&cluster, |it| it["finished"] == true && it["enabled"] == all);
    for id in cluster.ids() {
        if added.contains(Capability::SORTED_RUNS) {
            wait_until_migrated(&cluster, id);
        }
        load.more_writes(50, &cluster).await;
    }
    load.finish(&cluster).await;
    eventually(|| run(&cluster, "cluster verify"));
    released_client_works(&cluster, commit, &program);

    cluster.downgrade(3).await;
    if added.is_empty() {
        cluster.wait_converged().await;
        wait_for_versions(&cluster, [new, new, old]);
    } else {
        let log = cluster.node_directory(3).join("log");
        eventually(|| with(&format!("the cluster has enabled {added}"), read(&log)?));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_a_node_can_be_downgraded_until_the_upgrade_is_finished() {
    let directory = tempfile::tempdir().unwrap();
    let Some(program) = released("a200506", directory.path()) else { return };
    let flags = |_| vec!["--replication".to_owned(), "3".to_owned()];
    let mut cluster = ProcessCluster::new(flags).running(program.clone());
    cluster.launch(3).await;
    let load = Load::start(&cluster, &["transactions", "leases"], 7).await;
    assert_refused(&cluster, "cluster replication 1", "older version");
    for id in cluster.ids() {
        cluster.upgrade(id).await;
        cluster.wait_converged().await;
        load.more_writes(50, &cluster).await;
        if id < 3 {
            assert_refused(&cluster, "cluster upgrade finish", "node 3 runs 0.1.1 or older");
            assert_refused(&cluster, "cluster replication 1", "node 3 runs 0.1.1 or older");
        }
    }
    let first_deadline_ms = finishes_at_ms(&cluster);
    assert_refused(&cluster, "cluster replication 1", "all nodes are upgraded");

    cluster.downgrade(2).await;
    cluster.wait_converged().await;
    load.more_writes(50, &cluster).await;
    assert_refused(&cluster, "cluster upgrade finish", "node 2 runs 0.1.1 or older");
    let logs = || [1, 3].map(|id| read(&cluster.node_directory(id).join("log")).unwrap()).concat();
    eventually(|| with("node was downgraded", logs()));
    let log = read(&cluster.node_directory(2).join("log")).unwrap();
    assert!(!log.contains("not understood"), "{log}");
    cluster.upgrade(2).await;
    cluster.wait_converged().await;
    // Its old record may remain until it writes the new one. The upgrade waits for it until then.
    wait_for_status(&cluster, |status| status["waiting_for"] == json!([]));
    wait_for_status(&cluster, |status| status["finishes_at_ms"].as_u64() > Some(first_deadline_ms));

    an_interrupted_finish_enables_nothing(&mut cluster).await;
    eventually(|| run(&cluster, "cluster upgrade finish"));
    wait_for_status(&cluster, |it| it["finished"] == true && it["pending"] == json!([]));
    run(&cluster, "cluster replication 1").unwrap();
    load.more_writes(50, &cluster).await;
    load.finish(&cluster).await;
    released_clients_work(&cluster);
    old_nodes_are_refused(&mut cluster, &program).await;
}

/// One node cannot write `identity.json`, so the finish stops with only the others closed to older
/// versions. Then all nodes are killed.
async fn an_interrupted_finish_enables_nothing(cluster: &mut ProcessCluster) {
    let obstacle = cluster.node_directory(2).join("identity.json.new");
    std::fs::create_dir(&obstacle).unwrap();
    assert_refused(cluster, "cluster upgrade finish", "node 2: cannot write identity.json");
    cluster.ids().into_iter().for_each(|id| cluster.kill(id));
    std::fs::remove_dir(obstacle).unwrap();
    cluster.ids().into_iter().for_each(|id| cluster.restart(id));
    cluster.wait_converged().await;
    wait_for_status(cluster, |it| it["finished"] == false && it["enabled"] == json!([]));
    let status = eventually(|| run(cluster, "cluster upgrade status"));
    assert!(status.contains("nodes may refuse a downgrade"), "{status}");
}

fn released_clients_work(cluster: &ProcessCluster) {
    for commit in ["5435214", "a200506"] {
        let directory = tempfile::tempdir().unwrap();
        let Some(node) = released(commit, directory.path()) else { continue };
        released_client_works(cluster, commit, &node);
    }
}

/// Uses the `aspen` that was unpacked beside `node`.
fn released_client_works(cluster: &ProcessCluster, commit: &str, node: &Path) {
    let run = |command: &str| {
        let mut client = Command::new(node.with_file_name("aspen"));
        output(client.env("ASPEN_TICKET", cluster.ticket()).args(command.split(' '))).unwrap()
    };
    run(&format!("kv set client {commit}"));
    assert_eq!(run("kv get client").trim(), commit);
    with(THIS_VERSION, run("cluster status")).unwrap();
}

async fn old_nodes_are_refused(cluster: &mut ProcessCluster, program: &Path) {
    let (dir, join) = (cluster.directory(), format!("--join {}", cluster.ticket()));
    let mut joiner = Command::new(program);
    joiner.args(["--cookie", "process-test", "--id", "9", "--dir"]).arg(dir.join("9"));
    let _joiner = Daemon::start(joiner.args(join.split(' ')), dir.join("9.log"));
    eventually(|| with("which this node's version does not support", read(&dir.join("9.log"))?));
    cluster.downgrade(3).await;
    eventually(|| with("has format 3", read(&cluster.node_directory(3).join("log"))?));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_an_upgrade_finishes_by_itself_unless_a_member_turns_that_off() {
    let directory = tempfile::tempdir().unwrap();
    let Some(program) = released("a200506", directory.path()) else { return };
    let mut cluster = ProcessCluster::of_program(program);
    cluster.launch(3).await;
    for (id, delay) in [(1, "1"), (2, "1"), (3, "0")] {
        cluster.upgrade_with(id, &["--upgrade-finish-after-ms", delay]).await;
        cluster.wait_converged().await;
    }
    let status = wait_for_status(&cluster, |status| status["waiting_for"] == json!([]));
    assert_eq!((&status["finished"], &status["finishes_at_ms"]), (&json!(false), &Json::Null));
    cluster.remove(3).await;
    wait_for_status(&cluster, |status| status["finished"] == true);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_a_downgrade_that_no_other_node_sees_restarts_the_delay() {
    let directory = tempfile::tempdir().unwrap();
    let Some(program) = released("a200506", directory.path()) else { return };
    let mut cluster = ProcessCluster::of_program(program);
    cluster.launch(1).await;
    cluster.upgrade(1).await;
    let first_deadline_ms = finishes_at_ms(&cluster);
    cluster.downgrade(1).await;
    cluster.wait_converged().await;
    cluster.upgrade(1).await;
    wait_for_status(&cluster, |status| status["finishes_at_ms"].as_u64() > Some(first_deadline_ms));
}
