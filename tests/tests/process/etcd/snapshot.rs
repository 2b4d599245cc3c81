//! The way back to etcd.

use std::io::Cursor;
use std::path::Path;

use aspen_etcd::import::{RemoteError, RemoteEtcd, Snapshot};
use futures_util::TryStreamExt;
use serde_json::json;

use super::auth::protect;
use super::endpoint::{Endpoint, cluster, real_etcd};
use super::operation::fill;
use super::programs::command;
use crate::shell::{Daemon, aspen, eventually, output, with};

async fn save(etcd: &RemoteEtcd) -> Result<Vec<u8>, RemoteError> {
    Ok(etcd.snapshot().await?.try_collect::<Vec<_>>().await?.concat())
}

/// Starts an etcd from the snapshot of an endpoint, which may be followed by flags.
pub(super) fn move_to_etcd(dir: &Path, source: &str, flags: &str) -> (Daemon, Endpoint) {
    let run = |line: &str| output(&mut command(dir, line)).unwrap();
    run(&format!("etcdctl --endpoints {source} snapshot save back"));
    run("etcdutl snapshot status back");
    run(&format!("etcdutl snapshot restore back --data-dir etcd {flags}"));
    real_etcd(dir)
}

#[tokio::test(flavor = "multi_thread")]
async fn process_root_saves_the_snapshot_that_an_export_writes() {
    let (cluster, [endpoint]) = cluster("").await;
    endpoint.ok("lease/grant", json!({"ID": 7, "TTL": 900}));
    fill(endpoint, 10, 100).await;
    endpoint.put("leased", "v", 7).await.unwrap();
    let [root, app] = protect(endpoint).await;
    assert_eq!(save(&app).await.unwrap_err().code, 7);
    let saved = save(&root).await.unwrap();
    let mut export = aspen(&cluster.ticket(), "export --format etcd-snapshot exported");
    with("1281 records", output(export.current_dir(cluster.directory())).unwrap()).unwrap();
    assert!(std::fs::read(cluster.directory().join("exported")).unwrap() == saved);
    with("does not apply", output(export.arg("--prefix=k")).unwrap_err()).unwrap();
    let read = Snapshot::open(Cursor::new(saved)).unwrap();
    assert_eq!((read.keys(), read.leases().len(), read.revision().get()), (1_281, 1, 12));
    assert!(read.auth().enabled && read.auth().users.len() == 2);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "waits for the loss of a majority"]
async fn process_snapshots_survive_compactions_and_need_no_majority() {
    let (mut cluster, [first, _, last]) = cluster("").await;
    fill(first, 100, 1_000).await;
    let grpc = last.grpc().await;
    let saving = tokio::spawn(async move { save(&grpc).await });
    while !saving.is_finished() {
        first.ok("kv/compaction", json!({"revision": first.put("k0/0", "v", 0).await.unwrap()}));
    }
    [1, 2].into_iter().for_each(|id| cluster.kill(id));
    eventually(|| with("no leader", last.ok("maintenance/status", json!({})).to_string()));
    for saved in [saving.await.unwrap(), save(&last.grpc().await).await] {
        assert_eq!(Snapshot::open(Cursor::new(saved.unwrap())).unwrap().keys(), 12_800);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd, etcdctl and etcdutl"]
async fn process_etcd_restores_keys_revisions_leases_and_users() {
    let (cluster, [endpoint]) = cluster("").await;
    endpoint.ok("lease/grant", json!({"ID": 7, "TTL": 900}));
    fill(endpoint, 70, 400).await;
    endpoint.put("large", vec![1; 100_000], 7).await.unwrap();
    endpoint.put("a", "v", 0).await.unwrap();
    endpoint.ok("kv/deleterange", json!({"key": "YQ=="}));
    let (keys, dir) = (endpoint.all_keys().await, cluster.directory());
    protect(endpoint).await;
    let (_etcd, etcd) = move_to_etcd(dir, &format!("{endpoint} --user root:rootpwd"), "");
    let ctl = |line: &str| output(&mut command(dir, &format!("etcdctl --endpoints {etcd} {line}")));
    with("permission denied", ctl("--user app:apppwd get large").unwrap_err()).unwrap();
    with("KV Write", ctl("--user root:rootpwd role get app").unwrap()).unwrap();
    ctl("--user root:rootpwd auth disable").unwrap();
    assert!(etcd.all_keys().await == keys);
    with("TTL(900s)", ctl("lease timetolive 7").unwrap()).unwrap();
    assert_eq!(etcd.put("next", "v", 0).await.unwrap(), 75);
    // bbolt takes the trees apart, and then checks them.
    for line in ["del --prefix k", "compact 76 --physical", "snapshot save later"] {
        ctl(line).unwrap();
    }
    output(&mut command(dir, "etcdutl snapshot status later")).unwrap();
}
