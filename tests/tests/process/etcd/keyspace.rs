//! The etcd keyspace through failovers, resizes, backups and recovery.

use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use aspen_core::runtime;
use aspen_tests::{ProcessCluster, program};
use serde_json::json;

use super::endpoint::{Endpoint, cluster, free_ports, keyspace};
use crate::shell::{Daemon, aspen, eventually, output, read, with};

fn run(cluster: &ProcessCluster, arguments: &str) -> Result<String, String> {
    output(&mut aspen(&cluster.ticket(), arguments))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn process_a_watch_outlives_a_resize_and_the_leader() {
    let (mut cluster, endpoints) = cluster::<4>("--replication 3").await;
    let placed = keyspace(&cluster, |it| it.voters.len() == 3 && it.learners.len() == 1).await;
    let learner = endpoints[placed.learners[0].get() as usize - 1];
    let mut watch = learner.watch_all(0).await;
    assert_eq!(learner.put("a", "1", 0).await, Ok(2));
    assert_eq!(watch.next_revision().await, 2);

    run(&cluster, "shard resize 2").unwrap();
    assert_eq!(run(&cluster, "kv --etcd get a").unwrap().trim(), "1");
    with("gateway", run(&cluster, "kv --etcd set a 2").unwrap_err()).unwrap();
    run(&cluster, "kv get a").unwrap_err();
    with("etcd", run(&cluster, "cluster verify").unwrap()).unwrap();

    let leader = keyspace(&cluster, |_| true).await.node;
    cluster.kill(leader.get());
    keyspace(&cluster, |it| it.node != leader).await;
    assert_eq!(learner.put("a", "2", 0).await, Ok(3));
    assert_eq!(watch.next_revision().await, 3);

    let survivor = placed.learners[0].get();
    let others = cluster.ids().into_iter().filter(|id| ![survivor, leader.get()].contains(id));
    others.for_each(|id| cluster.kill(id));
    let stale = learner.ok("kv/range", json!({"key": "YQ==", "serializable": true}));
    assert_eq!(stale["kvs"][0]["version"], "2");
    eventually(|| with("no leader", learner.ok("maintenance/status", json!({})).to_string()));
    recovers(cluster, survivor).await;
}

async fn recovers(mut old: ProcessCluster, id: u64) {
    old.kill(id);
    let mut recover = Command::new(program("aspen-node"));
    output(recover.args(["recover", "--yes", "--dir"]).arg(old.node_directory(id))).unwrap();
    let [endpoint] = free_ports().map(Endpoint);
    let flags = endpoint.flags("").join(" ");
    let dir = tempfile::tempdir().unwrap();
    std::fs::rename(old.node_directory(id), dir.path().join(id.to_string())).unwrap();
    let _node = Daemon::node(Command::new(program("aspen-node")), dir.path(), id, &flags);
    endpoint.wait_until_healthy();
    assert_eq!(endpoint.all_keys().await[0].mod_revision, 3);
    has_jumped(endpoint).await;
}

/// Old watchers must read again, and Patroni must be able to watch from the current revision.
async fn has_jumped(endpoint: Endpoint) {
    let current = endpoint.grpc().await.revision().await.unwrap().get().cast_signed();
    assert!(current > 1_000_000_000);
    assert_eq!(endpoint.watch_all(3).await.next().await.compact_revision, current);
    let mut watch = endpoint.watch_all(current).await;
    assert_eq!(endpoint.put("new", "", 0).await, Ok(watch.next_revision().await));
}

#[tokio::test(flavor = "multi_thread")]
async fn process_backups_keep_both_keyspaces_apart() {
    let (source, [endpoint]) = cluster("--shards 2").await;
    let dir = source.directory().display();
    let mut follow = aspen(&source.ticket(), &format!("backup --follow {dir}/live"));
    let metrics = source.directory().join("metrics");
    let following = Daemon::start(
        follow.arg("--metrics-file").arg(&metrics),
        source.directory().join("follow.log"),
    );
    eventually(|| read(&metrics));
    with(r#"shard="etcd""#, read(&metrics).unwrap()).unwrap();
    let wait_until_recorded = || {
        let now = Some(runtime::unix_time_ms());
        let is_recorded = || aspen_backup::last_recorded_ms(&source.directory().join("live")) > now;
        eventually(|| is_recorded().then_some(()).ok_or("it is behind".to_owned()));
    };
    wait_until_recorded();
    endpoint.ok("lease/grant", json!({"ID": 7, "TTL": 900}));
    endpoint.put("a", "leased", 7).await.unwrap();
    endpoint.put("large", vec![1; 1_400_000], 0).await.unwrap();
    run(&source, "kv set a native").unwrap();
    run(&source, &format!("backup {dir}/file")).unwrap();
    wait_until_recorded();
    drop(following);
    for (backup, native) in
        [("file", "native"), ("live", "native"), ("file --etcd", ""), ("live --etcd", "")]
    {
        let (target, [restored]) = cluster("--shards 3").await;
        run(&target, &format!("restore {dir}/{backup}")).unwrap();
        assert!(restored.all_keys().await == endpoint.all_keys().await, "{backup}");
        assert_eq!(restored.ok("lease/timetolive", json!({"ID": 7}))["grantedTTL"], "900");
        assert_eq!(run(&target, "kv get a").unwrap_or_default().trim(), native);
        has_jumped(restored).await;
    }
    refuses_incomplete_restores(&source);
}

fn refuses_incomplete_restores(cluster: &ProcessCluster) {
    let live = cluster.directory().join("live");
    let refusal = |command| run(cluster, &format!("{command} {}", live.display())).unwrap_err();
    run(cluster, "kv del a").unwrap();
    with("nothing was restored", refusal("restore")).unwrap();
    with("give --at a time", refusal("restore --at 0:0,1:0")).unwrap();
    // Version 0.1.2 kept the keyspace in a subdirectory.
    crate::released::unpack("da86474-etcd-backups.tar.gz", cluster.directory());
    std::fs::remove_dir_all(&live).unwrap();
    std::fs::rename(cluster.directory().join("continuous"), &live).unwrap();
    with("not empty", refusal("restore --allow-unprotected-etcd")).unwrap();
    let part = format!("restore {}/etcd", live.display());
    with("name its parent", run(cluster, &part).unwrap_err()).unwrap();
    std::fs::remove_dir_all(live.join("etcd")).unwrap();
    for command in ["restore", "backup inspect"] {
        with("live/etcd", refusal(command)).unwrap();
    }
    run(cluster, "kv get a").unwrap_err();
}

#[tokio::test(flavor = "multi_thread")]
async fn process_a_removed_node_closes_its_gateway() {
    let (cluster, [kept, _, removed]) = cluster("").await;
    run(&cluster, "cluster remove-node 3").unwrap();
    eventually(|| removed.http("GET /version", "").err().map(drop).ok_or("it is open".to_owned()));
    kept.wait_until_healthy();
}

#[tokio::test(flavor = "multi_thread")]
async fn process_a_time_before_the_keyspace_is_restored_without_it() {
    let mut source = ProcessCluster::start_with(1, |_| Vec::new()).await;
    let (live, log) = (source.directory().join("live"), source.directory().join("follow.log"));
    run(&source, "kv set a native").unwrap();
    let following = Daemon::start(aspen(&source.ticket(), "backup --follow").arg(&live), log);
    let recorded = |part: &str, after_ms: u64| {
        let last = || aspen_backup::last_recorded_ms(&live.join(part));
        eventually(|| last().filter(|it| *it > after_ms).ok_or(format!("{part} is behind")))
    };
    let before_ms = recorded(".", 0);
    recorded(".", before_ms + 3_000);
    let [endpoint] = free_ports().map(Endpoint);
    source.restart_with(1, &["--etcd-listen-client-urls", &endpoint.to_string()]).await;
    eventually(|| with(r#"shard="etcd""#, read(&live.join("aspen_backup.prom"))?));
    drop(following);

    let (target, [_]) = cluster("").await;
    let at = humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(before_ms));
    run(&target, &format!("restore {} --at {at}", live.display())).unwrap();
    assert_eq!(run(&target, "kv get a").unwrap().trim(), "native");
}

#[tokio::test(flavor = "multi_thread")]
async fn process_a_write_without_a_quorum_counts_as_a_failed_proposal() {
    let (mut cluster, [endpoint, ..]) = cluster::<3>("").await;
    cluster.kill(2);
    cluster.kill(3);
    let metrics = || endpoint.http("GET /metrics", "").unwrap().1;
    eventually(|| with("etcd_server_has_leader 0", metrics()));
    endpoint.put("a", "", 0).await.unwrap_err();
    with("etcd_server_proposals_failed_total 1", metrics()).unwrap();
}
