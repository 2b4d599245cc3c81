//! The loss of a whole cluster that backs itself up to object storage.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use aspen_client::Client;
use aspen_core::{GroupId, Key, KeyValueStore, Value, runtime};
use aspen_tests::ProcessCluster;

use super::endpoint::{Endpoint, free_ports, keyspace};
use super::restore::{enable_auth, has_only_a_new_app_ticket, is_protected, run};
use crate::backup_job::next_restore_point;
use crate::object_storage::{Minio, SECRET};
use crate::shell::{eventually, output, read, with};

async fn start(minio: &Minio, shards: u16) -> (ProcessCluster, Endpoint) {
    let endpoints = free_ports::<3>().map(Endpoint);
    let flags = format!("--shards {shards} --backup-to s3://backups/site --backup-continuous");
    let mut cluster = ProcessCluster::new(move |id| endpoints[id as usize - 1].flags(&flags))
        .with_environment(minio.environment());
    cluster.launch(3).await;
    keyspace(&cluster, |metrics| metrics.voters.len() == 3).await;
    endpoints[0].wait_until_healthy();
    (cluster, endpoints[0])
}

/// Returns how many keys were written.
async fn write(client: Client, is_done: Arc<AtomicBool>) -> usize {
    let mut count = 0;
    while !is_done.load(Ordering::Relaxed) {
        let key = Key::try_from(&*format!("load/{count}")).unwrap();
        count += usize::from(client.set(key, Value::default()).await.is_ok());
        runtime::sleep(Duration::from_millis(10)).await;
    }
    count
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs MinIO"]
async fn process_a_lost_site_is_restored_with_one_command() {
    let Some(mut minio) = Minio::start() else { return };
    let (mut old, endpoint) = start(&minio, 3).await;
    let admin = &old.ticket();
    endpoint.put("a", "secret", 0).await.unwrap();
    next_restore_point(admin);
    enable_auth(endpoint);
    let app = run(admin, "ticket --name app --prefix app/").unwrap();
    for command in
        ["kv set app/k v", "doc create d", r#"doc put d 1 {"a":42}"#, "index create d i a"]
    {
        run(admin, command).unwrap();
    }
    let is_done = Arc::<AtomicBool>::default();
    let load = tokio::spawn(write(old.client().await, is_done.clone()));
    let owner = next_restore_point(admin).node;
    eventually(|| run(admin, &format!("cluster transfer --to {owner} --group {}", GroupId::META)));
    old.kill(owner.get());
    assert_ne!(next_restore_point(admin).node, owner);
    minio.server = None;
    eventually(|| with("no valid response", run(admin, "cluster status")?));
    old.restart(owner.get());
    minio.restart();
    next_restore_point(admin);
    is_done.store(true, Ordering::Relaxed);
    let written = load.await.unwrap();

    let keys = |ticket: &str| run(ticket, "kv scan --all --json").unwrap();
    let (expected, chosen_ms) = (keys(admin), next_restore_point(admin).restorable_ms.unwrap());
    assert!(written > 100 && expected.matches("load/").count() >= written);
    run(admin, "kv del --prefix load/1").and(run(admin, "ticket --name later")).unwrap();
    next_restore_point(admin);
    eventually(|| {
        with(
            "\naspen_backup_age_seconds",
            endpoint.http("GET /metrics", "").map_err(|error| error.to_string())?.1,
        )
    });
    for id in old.ids() {
        assert!(!read(&old.node_directory(id).join("log")).unwrap().contains(SECRET));
    }
    drop(old);

    with("intact", output(&mut minio.aspen("", "backup inspect s3://backups/site")).unwrap())
        .unwrap();
    let (new, endpoint) = start(&minio, 2).await;
    let at = humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(chosen_ms));
    output(&mut minio.aspen(&new.ticket(), &format!("restore s3://backups/site --at {at}")))
        .unwrap();
    assert!(keys(&new.ticket()) == expected);
    with("42", run(&new.ticket(), "doc find d a=42").unwrap()).unwrap();
    is_protected(endpoint).await;
    has_only_a_new_app_ticket(&new, &app);
    next_restore_point(&new.ticket());
}
