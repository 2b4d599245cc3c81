#![allow(clippy::unwrap_used, clippy::panic)]

mod after_resize;

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use aspen_core::{ClusterStatus, Key, NodeId, Revision, Rights, Value, runtime};

use super::Recovery;
use crate::{Node, NodeBuilder, RecoveryError, check_dir};

/// How long anything may take.
const TIMEOUT: Duration = Duration::from_secs(60);

const KEYS: u32 = 20;

fn builder(root: &Path, id: u64) -> NodeBuilder {
    NodeBuilder::new(id, root.join(id.to_string())).cookie("secret").configure(|config| {
        config.heartbeat_ms = 150;
        config.election_ms_min = 600;
        config.election_ms_max = 1_200;
        config.drain_ms = 1_000;
    })
}

fn key(number: u32) -> Key {
    Key::try_from(format!("k{number}").as_str()).unwrap()
}

fn copy(from: &Path, to: &Path) {
    // SQLite removes its write-ahead logs shortly after a shutdown, which can fail a copy.
    let is_copied = (0..5).any(|_| {
        let _ = std::fs::remove_dir_all(to);
        Command::new("cp").arg("-a").arg(from).arg(to).status().unwrap().success()
    });
    assert!(is_copied);
}

/// Whether both nodes have all that each of the three groups holds.
fn is_copied(status: &ClusterStatus) -> bool {
    status.groups.len() == 3
        && status.groups.iter().all(|group| {
            let metrics = &group.metrics;
            let mut followers = metrics.replication.values();
            metrics.voters.len() == 2 && followers.all(|progress| progress.lag_entries == 0)
        })
}

/// Leaves the directory of the second of two nodes, which has everything, without the first.
async fn lose_first_of_two(root: &Path) {
    let first = builder(root, 1).bootstrap().shards(2).start().await.unwrap();
    first.wait_until_serving(TIMEOUT).await.unwrap();
    let ticket = first.ticket(Rights::Admin).unwrap();
    let second = builder(root, 2).join(ticket).start().await.unwrap();
    for number in 0..KEYS {
        first.store().set(key(number), Value::default()).await.unwrap();
    }
    let copied = async {
        while !first.status().await.is_ok_and(|status| is_copied(&status)) {
            runtime::sleep(Duration::from_millis(50)).await;
        }
    };
    runtime::timeout(TIMEOUT, copied).await.unwrap();
    second.shutdown().await;
    first.shutdown().await;
}

/// Looks at a directory as soon as nobody has it open any more.
async fn try_prepare(dir: &Path) -> Result<Recovery, RecoveryError> {
    let free = async {
        loop {
            match Recovery::prepare(dir).await {
                Err(RecoveryError::Files(error)) => {
                    eprintln!("{error}");
                    runtime::sleep(Duration::from_millis(20)).await;
                }
                decided => return decided,
            }
        }
    };
    runtime::timeout(TIMEOUT, free).await.unwrap()
}

async fn prepare(dir: &Path) -> Recovery {
    try_prepare(dir).await.unwrap()
}

async fn serves_everything(node: &Node) {
    node.wait_until_serving(TIMEOUT).await.unwrap();
    for number in 0..KEYS {
        assert!(node.store().get(key(number)).await.unwrap().is_some(), "key {number}");
        let written = node.store().set(key(number), Value::default()).await.unwrap();
        assert!(written.revision.get() > aspen_backup::REVISION_MARGIN);
    }
    let nodes = node.status().await.unwrap().nodes;
    let ids: Vec<NodeId> = nodes.iter().map(|node| node.record.id).collect();
    assert_eq!(ids, [NodeId::new(2)]);
}

/// The process may end after any step. The node refuses to start then, and another recovery
/// completes the first.
#[tokio::test(flavor = "multi_thread")]
async fn process_a_recovery_may_be_interrupted_after_every_step() {
    const ABOVE: Revision = Revision::new(500 * aspen_backup::REVISION_MARGIN);
    let root = tempfile::tempdir().unwrap();
    lose_first_of_two(root.path()).await;
    let (left, dir) = (root.path().join("left"), root.path().join("2"));
    std::fs::rename(&dir, &left).unwrap();
    let mut done = 0;
    loop {
        copy(&left, &dir);
        let mut recovery = prepare(&dir).await;
        recovery.set_above(ABOVE).unwrap();
        let steps = recovery.steps();
        for step in &steps[..done] {
            recovery.take(*step).await.unwrap();
        }
        let next = recovery.outcome.cluster;
        drop(recovery);
        if done == steps.len() {
            break;
        }
        let recovery = prepare(&dir).await;
        assert_eq!(recovery.report.is_begun, done > 0);
        if done > 0 {
            assert_eq!(recovery.outcome.cluster, next, "the new cluster stays the same");
        }
        recovery.close().await;
        if done > 0 {
            let refused = builder(root.path(), 2).start().await.unwrap_err().to_string();
            assert!(refused.contains("`aspen-node recover --dir"), "{refused}");
            assert!(!check_dir(&dir).await.unwrap().problems.is_empty());
        }
        let cluster = prepare(&dir).await.carry_out().await.unwrap();
        let node = builder(root.path(), 2).start().await.unwrap();
        assert_eq!(node.cluster(), cluster);
        serves_everything(&node).await;
        let revision = node.store().set(key(0), Value::default()).await.unwrap().revision;
        assert_eq!(revision > ABOVE, done > 0, "the rerun keeps `above`");
        node.shutdown().await;
        std::fs::remove_dir_all(&dir).unwrap();
        done += 1;
    }
    assert_eq!(check_dir(&dir).await.unwrap().problems, [""; 0]);
    let node = builder(root.path(), 2).start().await.unwrap();
    serves_everything(&node).await;
    node.shutdown().await;
    let refused = try_prepare(&dir).await.map(|_| ()).unwrap_err();
    assert!(matches!(refused, RecoveryError::NotNeeded { .. }), "{refused}");
}
