//! A disk that is full or busy for a while: the state cannot be flushed, and no snapshot be built.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use aspen_core::request::integrity::Pace;
use aspen_core::{ClusterController, Consistency, ControlError, GroupRole, NodeId, runtime};
use aspen_raft::{Group, RaftHost, RaftOptions};
use aspen_storage::MemoryLogStore;

use crate::cluster::*;
use crate::network::TestNetwork;
use crate::state_double::StateDouble;

struct Node {
    host: Arc<RaftHost>,
    group: Arc<Group>,
    disk: Arc<StateDouble>,
}

impl Node {
    /// One node that leads alone; its log should stay short.
    async fn leading() -> Self {
        let options = RaftOptions { log_bytes_kept: 10_000, ..options() };
        let (disk, node) = (StateDouble::new(), NodeId::new(1));
        let host = RaftHost::new(node, TestNetwork::new().transport(node), options);
        let log = MemoryLogStore::new().group(GROUP);
        let group = host.open_group(GROUP, log, disk.clone()).await.unwrap();
        host.init(GROUP, vec![record(1)]).await.unwrap();
        group.wait_metrics(PATIENCE, |metrics| metrics.role == GroupRole::Leader).await.unwrap();
        Self { host, group, disk }
    }

    async fn put(&self, value: &str) {
        write(&self.group, put("k", value)).await.unwrap();
    }

    async fn wait_purged(&self) {
        let purged = self.group.wait_metrics(PATIENCE, |metrics| metrics.purged.is_some());
        assert!(purged.await.is_ok(), "{:?}", self.group.metrics());
    }
}

#[tokio::test]
async fn a_snapshot_that_a_full_disk_prevents_is_built_later() {
    let node = Node::leading().await;
    node.put("1").await;
    node.disk.full.store(true, Ordering::Relaxed);
    for _ in 0..3 {
        let refused = node.host.trigger_snapshot(GROUP).await;
        assert!(matches!(refused, Err(ControlError::Unavailable(_))), "{refused:?}");
        node.put("2").await;
    }
    assert_eq!(node.group.metrics().role, GroupRole::Leader);
    assert_eq!(node.group.metrics().purged, None);
    node.disk.full.store(false, Ordering::Relaxed);
    node.host.trigger_snapshot(GROUP).await.unwrap();
    node.wait_purged().await;
    assert_eq!(get(&node.group, "k", Consistency::Linearizable).await.unwrap(), "2");
}

/// The log grows beyond twice what it should keep, so that the replica tries to flush its state
/// again and again.
#[tokio::test]
async fn a_replica_that_cannot_flush_lives_and_shortens_its_log_later() {
    let node = Node::leading().await;
    node.disk.full.store(true, Ordering::Relaxed);
    let value = "x".repeat(1_000);
    let tried = runtime::timeout(PATIENCE, async {
        while node.disk.refused.load(Ordering::Relaxed) < 2 {
            node.put(&value).await;
            runtime::sleep(std::time::Duration::from_millis(10)).await;
        }
    });
    tried.await.expect("the replica tries to flush");
    assert_eq!(node.group.metrics().role, GroupRole::Leader);
    node.disk.full.store(false, Ordering::Relaxed);
    node.wait_purged().await;
    node.put("after").await;
}

#[tokio::test]
async fn a_comparison_during_a_long_flush_does_not_block_writes() {
    let node = Node::leading().await;
    node.put("before").await;
    let flushing = node.disk.flusher.lock().await;
    let writing = async {
        for _ in 0..20 {
            runtime::timeout(PATIENCE, node.put("during")).await.unwrap();
        }
        drop(flushing);
    };
    let (compared, ()) = tokio::join!(node.group.verify(Pace::Full), writing);
    assert_eq!(compared.unwrap().replicas.len(), 1);
}
