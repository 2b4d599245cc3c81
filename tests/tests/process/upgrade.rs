//! Rolling upgrades of clusters of the last release while clients work.
//!
//! Invariants: transfers keep the sum and nothing acknowledged is lost, in any mixture of versions.
//! A node can be downgraded until the upgrade is finished, and not afterwards.

use std::path::{Path, PathBuf};
use std::process::Command;

use aspen_core::capability::Capabilities;
use aspen_tests::{ProcessCluster, program, shard_flags, skip};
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
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn process_the_last_release_is_upgraded_and_downgraded_under_load() {
    let directory = tempfile::tempdir().unwrap();
    let Some(program) = released(LAST_RELEASE, directory.path()) else { return };
    let mut cluster = ProcessCluster::new(|id| shard_flags(id, 2)).running(program.clone());
    cluster.launch(3).await;
    let load = Load::start(&cluster, &["transactions", "leases"], 7).await;
    let (old, new, enabled) = (LAST_VERSION, THIS_VERSION, json!(Capabilities::baseline()));
    let (mut versions, added) =
        ([old; 3], Capabilities::supported().without(&Capabilities::baseline()));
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
        both_clients_work(&cluster, &program);
        if versions.contains(&old) {
            let reason = format!("runs {old} without {added}");
            assert_refused(&cluster, "cluster upgrade finish", &reason);
        }
    }

    an_interrupted_finish_enables_nothing(&mut cluster).await;
    eventually(|| run(&cluster, "cluster upgrade finish"));
    let all = json!(Capabilities::supported());
    wait_for_status(&cluster, |it| it["finished"] == true && it["enabled"] == all);
    load.more_writes(50, &cluster).await;
    load.finish(&cluster).await;
    eventually(|| run(&cluster, "cluster verify"));
    both_clients_work(&cluster, &program);
    old_nodes_are_refused(&mut cluster, &program).await;
}

/// A new replica gets its state as a snapshot, from a leader of the other version.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_snapshots_pass_between_the_last_release_and_this_one() {
    let directory = tempfile::tempdir().unwrap();
    let Some(program) = released(LAST_RELEASE, directory.path()) else { return };
    let flags = |_| ["--log-bytes-kept", "0"].map(str::to_owned).to_vec();
    let mut cluster = ProcessCluster::new(flags).running(program);
    cluster.launch(3).await;
    cluster.upgrade(3).await;
    for (leader, follower) in [(1, 3), (3, 2)] {
        cluster.wait_converged().await;
        eventually(|| run(&cluster, &format!("cluster transfer --to {leader}")));
        cluster.terminate(follower).await;
        eventually(|| run(&cluster, &format!("kv set missed {follower}")));
        eventually(|| run(&cluster, "cluster snapshot"));
        cluster.restart(follower);
        let mark = cluster.node_directory(follower).join("shard-0/state-2.db");
        eventually(|| mark.exists().ok_or(format!("node {follower} has installed no snapshot")));
    }
    eventually(|| with("3 of 3 replicas agree", run(&cluster, "cluster verify")?));
}

/// Nothing older than the last release is served.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_an_older_cluster_is_upgraded_by_restarting_all_nodes() {
    let directory = tempfile::tempdir().unwrap();
    let Some(program) = released("68f65a33", directory.path()) else { return };
    let mut cluster = ProcessCluster::of_program(program);
    cluster.launch(3).await;
    let load = Load::start(&cluster, &["transactions", "leases"], 7).await;
    cluster.upgrade(3).await;
    let log = cluster.node_directory(3).join("log");
    eventually(|| with("restart all of those with this version", read(&log)?));
    load.more_writes(50, &cluster).await;
    cluster.upgrade_all();
    cluster.wait_converged().await;
    load.more_writes(50, &cluster).await;
    load.finish(&cluster).await;
    eventually(|| run(&cluster, "cluster verify"));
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
    let enabled = json!(Capabilities::baseline());
    wait_for_status(cluster, |it| it["finished"] == false && it["enabled"] == enabled);
    let status = eventually(|| run(cluster, "cluster upgrade status"));
    assert!(status.contains("nodes may refuse a downgrade"), "{status}");
}

/// Uses this version's `aspen`, and the one that was unpacked beside `node`.
fn both_clients_work(cluster: &ProcessCluster, node: &Path) {
    for client in [program("aspen"), node.with_file_name("aspen")] {
        let run = |arguments: &[&str]| {
            eventually(|| {
                output(Command::new(&client).env("ASPEN_TICKET", cluster.ticket()).args(arguments))
            })
        };
        let value = aspen_core::runtime::random_u64().to_string();
        run(&["kv", "set", "client", &value]);
        assert_eq!(run(&["kv", "get", "client"]).trim(), value);
        with(&value, run(&["sql", "SELECT value FROM kv WHERE key = 'client'"])).unwrap();
    }
}

async fn old_nodes_are_refused(cluster: &mut ProcessCluster, program: &Path) {
    let (dir, join) = (cluster.directory(), format!("--join {}", cluster.ticket()));
    let mut joiner = Command::new(program);
    joiner.args(["--cookie", "process-test", "--id", "9", "--dir"]).arg(dir.join("9"));
    let _joiner = Daemon::start(joiner.args(join.split(' ')), dir.join("9.log"));
    eventually(|| with("which this node's version does not support", read(&dir.join("9.log"))?));
    cluster.downgrade(3).await;
    eventually(|| with("the cluster has enabled", read(&cluster.node_directory(3).join("log"))?));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_an_upgrade_finishes_by_itself_unless_a_member_turns_that_off() {
    let directory = tempfile::tempdir().unwrap();
    let Some(program) = released(LAST_RELEASE, directory.path()) else { return };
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
