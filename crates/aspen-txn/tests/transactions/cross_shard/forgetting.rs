//! The queue in which a process has the records of finished transactions forgotten.

use std::time::Duration;

use aspen_core::{KeyValueStore, WriteCommand, runtime};

use super::support::{Client, Cluster, in_virtual_time, value};

/// Writes two keys, and lets the process finish the transaction.
async fn write_two(cluster: &Cluster, client: &Client) {
    let keys = cluster.keys("k", 2).into_iter();
    let pairs = keys.map(|key| (key, value("new"))).collect();
    client.store.write(WriteCommand::SetMulti { pairs }).await.unwrap();
    tokio::task::yield_now().await;
}

fn held(cluster: &Cluster) -> usize {
    cluster.groups.iter().map(|group| group.held()).sum()
}

#[test]
fn records_wait_for_others_and_go_together() {
    in_virtual_time(async {
        let cluster = Cluster::new(2);
        let client = cluster.healthy();
        for _ in 0..10 {
            write_two(&cluster, &client).await;
        }
        runtime::sleep(Duration::from_millis(100)).await;
        assert_eq!(held(&cluster), 10, "records alone: every part is finished");
        runtime::sleep(Duration::from_secs(1)).await;
        assert_eq!(held(&cluster), 0);
    });
}

#[test]
fn too_many_records_do_not_wait() {
    in_virtual_time(async {
        let cluster = Cluster::new(2);
        let client = cluster.healthy();
        let began = runtime::now();
        let mut most = 0;
        for _ in 0..1_500 {
            write_two(&cluster, &client).await;
            most = most.max(held(&cluster));
        }
        assert_eq!(runtime::now(), began, "no time has passed");
        assert!((900..=1_000).contains(&most), "{most} records");
        runtime::sleep(Duration::from_secs(2)).await;
        assert_eq!(held(&cluster), 0);
    });
}

#[test]
fn a_process_that_finishes_its_commits_leaves_no_records() {
    in_virtual_time(async {
        let cluster = Cluster::new(2);
        let client = cluster.healthy();
        for _ in 0..10 {
            write_two(&cluster, &client).await;
        }
        client.store.finish_commits().await;
        assert_eq!(held(&cluster), 0);
    });
}
