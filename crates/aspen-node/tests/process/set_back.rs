//! Nodes whose disk is set back to an old copy of itself, which no operator should do.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use aspen_client::Client;
use aspen_core::{KeyRange, KeyValueStore, Projection, Rights, ScanRequest};
use aspen_node::Node;

use crate::cluster::{
    Dirs, answer_until, answer_with, free_address, serving, set, status_until, stop,
    voters_everywhere,
};

pub(crate) fn copy(from: &Path, to: &Path) {
    // SQLite removes its write-ahead logs shortly after a shutdown, which can fail a copy.
    let is_copied = (0..5).any(|_| {
        let _ = std::fs::remove_dir_all(to);
        Command::new("cp").arg("-a").arg(from).arg(to).status().unwrap().success()
    });
    assert!(is_copied);
}

/// As if the copy had been taken during the node's last run, which its peers cannot recognize.
fn set_back(saved: &Path, dir: &Path) {
    std::fs::copy(dir.join("starts.json"), saved.join("starts.json")).unwrap();
    copy(saved, dir);
}

async fn count(client: &Client) -> Option<u64> {
    let mut request = ScanRequest::new(KeyRange::prefix("k/"));
    request.projection = Projection::CountOnly;
    client.scan(request).await.ok().map(|page| page.count)
}

/// It was refused by its leader, which alone said so, and everything else told that it was well.
#[tokio::test(flavor = "multi_thread")]
async fn process_a_node_that_was_set_back_says_so_and_is_told_to_join_anew() {
    let dirs = Dirs::new();
    let mut nodes = dirs.three().await;
    set(&nodes[0], "k/0", "v").await;
    nodes.pop().unwrap().shutdown().await;
    let saved = dirs.dir(9);
    copy(&dirs.dir(3), &saved);
    nodes.push(serving(dirs.builder(3).start().await.unwrap()).await);
    for n in 0..50 {
        set(&nodes[2], &format!("k/{n}"), "v").await;
    }
    status_until(&nodes[0], |status| voters_everywhere(status, &[1, 2, 3])).await;
    nodes.pop().unwrap().shutdown().await;
    set_back(&saved, &dirs.dir(3));
    let ops = free_address();
    nodes.push(dirs.builder(3).ops_listen(ops).start().await.unwrap());

    let status = status_until(&nodes[0], |status| {
        status.placement.as_ref().is_some_and(|told| !told.blocked.is_empty())
    });
    let told = status.await.placement.unwrap().blocked;
    assert!(told.iter().any(|line| line.contains("node 3: it has lost")), "{told:?}");
    assert!(told.iter().any(|line| line.contains("let it join again")), "{told:?}");
    answer_until(ops, "/ready", "503 Service Unavailable").await;
    stop(nodes).await;
}

/// Two nodes that lacked what a majority had acknowledged elected a leader. The third refused it,
/// and went on answering linearizable reads: 50 keys and none were found in turn.
#[tokio::test(flavor = "multi_thread")]
async fn process_no_two_reads_contradict_each_other_after_a_majority_was_set_back() {
    let dirs = Dirs::new();
    let mut nodes = dirs.three().await;
    set(&nodes[0], "before", "v").await;
    for _ in 0..2 {
        nodes.pop().unwrap().shutdown().await;
    }
    let saved = dirs.dir(9);
    copy(&dirs.dir(3), &saved);
    nodes.push(dirs.builder(3).start().await.unwrap());
    for n in 0..50 {
        set(&nodes[1], &format!("k/{n}"), "v").await;
    }
    stop(nodes).await;
    set_back(&saved, &dirs.dir(3));

    let without: Vec<Node> =
        vec![dirs.builder(2).start().await.unwrap(), dirs.builder(3).start().await.unwrap()];
    set(&without[0], "after", "v").await;
    let ops = free_address();
    let first = dirs.builder(1).ops_listen(ops).start().await.unwrap();
    answer_with(ops, "/ready", "disagrees with node").await;
    let mut counts = BTreeSet::new();
    for _ in 0..10 {
        let client = Client::connect(&first.ticket(Rights::Read).unwrap()).await.unwrap();
        counts.extend(count(&client).await);
        client.close().await;
    }
    assert_eq!(counts.len(), 1, "{counts:?}");
    first.shutdown().await;
    stop(without).await;
}
