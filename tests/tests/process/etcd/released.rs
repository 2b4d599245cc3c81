//! The etcd keyspace of released versions: data directories, backups and rolling upgrades.
//!
//! `da86474-etcd.tar.gz` is a killed node with two shards. Besides the data of every archive
//! (`crate::released`), it has the keys of [`archived_keys`], the etcd users `root` and `app`, and
//! the named tickets `shop` and `gone`. `da86474-etcd-backups.tar.gz` has backups of that node.
//!
//! `92c0b773-backups.tar.gz` has backups of the same data with its credentials, and also the queue
//! `mail` and the collection `towns`.
//!
//! `149acfec-etcd.tar.gz` and `149acfec-backups.tar.gz` have the same data as those of da86474 and
//! 92c0b773, in the formats of that release.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use aspen_client::{Client, Ticket};
use aspen_etcd::import::{RemoteError, RemoteEtcd};
use aspen_etcd::proto::{
    KeyValue, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, RangeRequest, RangeResponse,
};
use aspen_tests::{ProcessCluster, program};
use serde_json::json;

use super::endpoint::{Endpoint, cluster, free_ports, keyspace};
use crate::released::{COOKIE, is_whole, unpack};
use crate::shell::{Daemon, aspen, eventually, output, read, with};
use crate::upgrade::{LAST_RELEASE, released};

/// The lease of `/app/leased` in the archives of da86474.
const LEASE_OF_DA86474: i64 = 1_093_834_676_133_046_441;

/// The same for 92c0b773.
const LEASE_OF_92C0B773: i64 = 8_228_547_648_272_276_333;

/// The same for the node and the backups of 149acfec.
const LEASE_OF_149ACFEC_NODE: i64 = 5_676_976_113_848_845_757;
const LEASE_OF_149ACFEC_BACKUPS: i64 = 1_918_355_208_284_967_085;

fn run(ticket: &str, arguments: &str) -> Result<String, String> {
    output(&mut aspen(ticket, arguments)).map(|text| text.trim().to_owned())
}

/// Returns a key that was written once.
fn created(key: &str, value: &str, revision: i64) -> KeyValue {
    KeyValue {
        key: key.to_owned().into(),
        value: value.to_owned().into(),
        create_revision: revision,
        mod_revision: revision,
        version: 1,
        lease: 0,
    }
}

/// Returns the archived keyspace in key order. `/app/key-2` was deleted, and only continuous
/// backups have `/later`.
fn archived_keys(lease: i64, is_continuous: bool) -> Vec<KeyValue> {
    let numbered = |n: i64| created(&format!("/app/key-{n}"), &format!("value {n}"), n + 1);
    let mut keys: Vec<KeyValue> = (3..=40).map(numbered).collect();
    keys.extend([
        KeyValue { mod_revision: 42, version: 2, ..created("/app/key-1", "changed", 2) },
        KeyValue { lease, ..created("/app/leased", "lives", 44) },
        created("/other/key", "hidden", 45),
    ]);
    keys.extend(is_continuous.then(|| created("/later", "yes", 46)));
    keys.sort_by(|a, b| a.key.cmp(&b.key));
    keys
}

async fn range(etcd: &RemoteEtcd, request: RangeRequest) -> Result<Vec<KeyValue>, RemoteError> {
    Ok(etcd.unary::<RangeResponse>("/etcdserverpb.KV/Range", request).await?.kvs)
}

/// Checks the keys and the lease in the etcd keyspace, and the data in the shards.
async fn has_archived_data(ticket: &str, etcd: &RemoteEtcd, lease: i64, is_continuous: bool) {
    let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
    assert_eq!(range(etcd, all).await.unwrap(), archived_keys(lease, is_continuous));
    let request = LeaseTimeToLiveRequest { id: lease, keys: true };
    let lease: LeaseTimeToLiveResponse =
        etcd.unary("/etcdserverpb.Lease/LeaseTimeToLive", request).await.unwrap();
    assert_eq!(lease.granted_ttl, 300_000_000);
    assert_eq!(lease.keys, ["/app/leased"]);

    let client = Client::connect(ticket).await.unwrap();
    is_whole(Arc::new(client.clone()), [(1, 11, 6), (12, 13, 2)], 3_000).await;
    client.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn process_a_killed_node_of_da86474_keeps_its_keyspace_users_and_tickets() {
    open_killed_node("da86474-etcd.tar.gz", LEASE_OF_DA86474).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn process_a_killed_node_of_149acfec_keeps_its_keyspace_users_and_tickets() {
    open_killed_node("149acfec-etcd.tar.gz", LEASE_OF_149ACFEC_NODE).await;
}

/// The second round opens what this version has written.
async fn open_killed_node(archive: &str, lease: i64) {
    let dir = tempfile::tempdir().unwrap();
    unpack(archive, dir.path());
    let ticket_file = dir.path().join("node/ticket");
    for _ in 0..2 {
        let [endpoint] = free_ports().map(Endpoint);
        let mut node = Command::new(program("aspen-node"));
        node.args(["--id", "1", "--cookie", COOKIE]).args(endpoint.flags("--listen 127.0.0.1:0"));
        let _node =
            Daemon::start(node.arg("--dir").arg(dir.path().join("node")), dir.path().join("log"));
        let admin = eventually(|| read(&ticket_file)).trim().to_owned();
        endpoint.wait_until_healthy();

        let anonymous = endpoint.grpc().await;
        let root = anonymous.login("root", "root-password").await.unwrap();
        has_archived_data(&admin, &root, lease, false).await;
        users_keep_their_roles(&anonymous, created("/app/key-2", "value 2", 3), 5).await;
        tickets_keep_their_scopes(&admin, dir.path());
        std::fs::remove_file(&ticket_file).unwrap();
    }
}

/// Checks that `app` can read `allowed` at `revision`, and that other keys stay protected.
async fn users_keep_their_roles(anonymous: &RemoteEtcd, allowed: KeyValue, revision: i64) {
    let get = |key, revision| RangeRequest { key, revision, ..Default::default() };
    let app = anonymous.login("app", "app-password").await.unwrap();
    assert_eq!(range(&app, get(allowed.key.clone(), revision)).await.unwrap(), [allowed]);
    for (user, reason) in [(&app, "permission denied"), (anonymous, "user name is empty")] {
        with(reason, range(user, get("/other/key".into(), 0)).await.unwrap_err().message).unwrap();
    }
}

/// `shop.ticket` was printed by the release, when the node had another port.
fn tickets_keep_their_scopes(admin: &str, dir: &Path) {
    let mut shop: Ticket = read(&dir.join("shop.ticket")).unwrap().trim().parse().unwrap();
    shop.peers = admin.parse::<Ticket>().unwrap().peers;
    let shop = &shop.to_string();
    assert_eq!(eventually(|| run(shop, "kv get user/00002")), "back");
    run(shop, "kv set user/00003 changed").unwrap();
    with("is limited", run(shop, "kv get counter").unwrap_err()).unwrap();
    with("is revoked", run(admin, "ticket reissue gone").unwrap_err()).unwrap();
}

/// The continuous backup also has one later write to each keyspace.
#[tokio::test(flavor = "multi_thread")]
async fn process_backups_of_da86474_restore_both_keyspaces() {
    let dir = tempfile::tempdir().unwrap();
    unpack("da86474-etcd-backups.tar.gz", dir.path());
    for (backup, is_continuous) in [("file", false), ("continuous", true)] {
        let (target, [endpoint]) = cluster("").await;
        let (ticket, path) = (&target.ticket(), dir.path().join(backup));
        output(aspen(ticket, "backup inspect").arg(&path)).unwrap();
        output(aspen(ticket, "restore --allow-unprotected-etcd").arg(&path)).unwrap();
        has_archived_data(ticket, &endpoint.grpc().await, LEASE_OF_DA86474, is_continuous).await;
        assert_eq!(run(ticket, "kv get after-base").is_ok(), is_continuous);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn process_a_backup_file_of_92c0b773_restores_data_credentials_and_columns() {
    restore_with_credentials("92c0b773-backups.tar.gz", LEASE_OF_92C0B773, false).await;
}

/// Its changes add a key to each keyspace, and the ticket `later`.
#[tokio::test(flavor = "multi_thread")]
async fn process_a_continuous_backup_of_92c0b773_restores_its_later_changes() {
    restore_with_credentials("92c0b773-backups.tar.gz", LEASE_OF_92C0B773, true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn process_backups_of_149acfec_restore_data_credentials_and_later_changes() {
    for is_continuous in [false, true] {
        restore_with_credentials(
            "149acfec-backups.tar.gz",
            LEASE_OF_149ACFEC_BACKUPS,
            is_continuous,
        )
        .await;
    }
}

async fn restore_with_credentials(archive: &str, lease: i64, is_continuous: bool) {
    let dir = tempfile::tempdir().unwrap();
    unpack(archive, dir.path());
    let path = dir.path().join(if is_continuous { "continuous" } else { "file" });
    let (target, [endpoint]) = cluster("").await;
    let ticket = &target.ticket();
    output(aspen(ticket, "backup inspect").arg(&path)).unwrap();
    output(aspen(ticket, "restore").arg(&path)).unwrap();

    let anonymous = endpoint.grpc().await;
    let root = anonymous.login("root", "root-password").await.unwrap();
    has_archived_data(ticket, &root, lease, is_continuous).await;
    users_keep_their_roles(&anonymous, created("/app/key-3", "value 3", 4), 0).await;
    assert_eq!(run(ticket, "kv get after-base").is_ok(), is_continuous);
    assert_eq!(run(ticket, "ticket reissue later").is_ok(), is_continuous);
    let shop = &run(ticket, "ticket reissue shop").unwrap();
    assert_eq!(eventually(|| run(shop, "kv get user/00002")), "back");
    with("is limited", run(shop, "kv get counter").unwrap_err()).unwrap();

    // Only a deleted document had a `mayor`, so that column must come from the stored field list.
    let towns = output(aspen(ticket, "sql --format csv").arg("SELECT * FROM towns ORDER BY code"));
    let rows = ["id,code,town,people,mayor", "0101,0101,Altdorf,1200,", "0202,0202,Neudorf,340,"];
    assert_eq!(Vec::from_iter(towns.unwrap().lines()), rows);
    let mail = run(ticket, "queue peek mail").unwrap();
    let bodies = mail.lines().filter_map(|line| line.split_whitespace().last());
    assert_eq!(Vec::from_iter(bodies), ["body", "first", "second"]);
}

/// Replicas of both versions must reach the same state, whichever gateway takes a write.
#[tokio::test(flavor = "multi_thread")]
async fn process_the_keyspace_of_the_last_release_is_upgraded_node_by_node() {
    let directory = tempfile::tempdir().unwrap();
    let Some(program) = released(LAST_RELEASE, directory.path()) else { return };
    let endpoints = free_ports::<3>().map(Endpoint);
    let flags = move |id| endpoints[id as usize - 1].flags("");
    let mut cluster = ProcessCluster::new(flags).running(program);
    cluster.launch(3).await;
    keyspace(&cluster, |metrics| metrics.voters.len() == 3).await;
    endpoints[0].wait_until_healthy();
    endpoints[0].ok("lease/grant", json!({"ID": 7, "TTL": 900}));
    let mut revision = endpoints[0].put("a", "", 7).await.unwrap();
    for id in cluster.ids() {
        cluster.upgrade(id).await;
        cluster.wait_converged().await;
        endpoints.iter().for_each(|endpoint| endpoint.wait_until_healthy());
        for endpoint in endpoints {
            assert_eq!(endpoint.all_keys().await[0].mod_revision, revision);
            revision += 1;
            assert_eq!(endpoint.put("a", "", 7).await, Ok(revision));
        }
        eventually(|| with("etcd", run(&cluster.ticket(), "cluster verify")?));
    }
}
