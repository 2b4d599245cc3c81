//! Crash of a leader whose own log lacks entries that it has sent.
//!
//! The leader's disk hangs while entries reach its followers; then it crashes and loses them. All
//! replicas must agree afterwards.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime;
use aspen_core::runtime::sim::{NodeId as Machine, set_blocking_time};
use aspen_raft::RaftOptions;

use crate::cluster::{Cluster, Stores, put, simulate};
use crate::storm::same_replicas;

/// Lets a node's log hang for a minute at every commit.
fn hang_log_of(machine: Machine) {
    set_blocking_time(move |worker| {
        let hangs = worker == "aspen-log" && madsim::plugin::node() == machine;
        if hangs { Duration::from_secs(60) } else { Duration::ZERO }
    });
}

/// A cluster whose leader has sent entries to its followers and not synced them itself.
async fn leader_behind(dir: PathBuf) -> (Arc<Cluster>, u64) {
    let cluster = Cluster::new(Stores::Real, &dir, RaftOptions::default()).await;
    cluster.put("k", "first").await;
    let old = cluster.leader_but(None).await;
    // Followers hear of the commit, and the leader's disk comes to rest.
    runtime::sleep(Duration::from_secs(2)).await;
    hang_log_of(cluster.machine(old));
    let cluster = Arc::new(cluster);
    for number in 0..5 {
        let (cluster, proposal) = (cluster.clone(), put("k", &format!("lost {number}")));
        runtime::spawn(async move { cluster.propose(old, proposal).await });
        runtime::sleep(Duration::from_millis(50)).await;
    }
    (cluster, old)
}

/// Crashes a node, brings it back on a disk that works, and compares the replicas.
async fn crash_and_compare(cluster: &Cluster, id: u64) -> Result<(), String> {
    cluster.kill(id).await;
    set_blocking_time(|_| Duration::ZERO);
    cluster.restart(id).await;
    cluster.put("k", "last").await;
    let result = same_replicas(cluster).await;
    cluster.end().await;
    result
}

/// A leader that continues in its old term uses the positions of the lost entries again.
async fn restored_leader(dir: PathBuf) -> Result<(), String> {
    let (cluster, old) = leader_behind(dir).await;
    crash_and_compare(&cluster, old).await
}

#[test]
fn a_restarted_leader_does_not_lead_in_its_old_term() {
    for seed in 0..10 {
        assert_eq!(simulate(seed, restored_leader), Ok(()), "seed {seed}");
    }
}
