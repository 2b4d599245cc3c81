//! Restart of all nodes at once under load, after a graceful shutdown or kill -9.
//!
//! Invariants: every acknowledged write is there, none was applied twice, and no operator has to
//! help.

use aspen_tests::{ProcessCluster, shard_flags};

use crate::load::Load;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_all_nodes_stop_in_order_and_return() {
    // Pending writes cannot finish once the other nodes have stopped, so a node drains in vain.
    let arguments = |_| ["--drain-ms", "3000"].map(str::to_owned).to_vec();
    let mut cluster = ProcessCluster::start_with(3, arguments).await;
    let load = Load::start(&cluster, &["bank", "append_once", "counter"], 3).await;
    load.more_writes(200, &cluster).await;
    cluster.terminate_all().await;
    cluster.restart_all();
    load.more_writes(200, &cluster).await;
    cluster.wait_converged().await;
    load.finish(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_all_nodes_are_killed_and_return() {
    are_killed_and_return(1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn process_all_nodes_of_three_shards_are_killed_and_return() {
    are_killed_and_return(3).await;
}

async fn are_killed_and_return(shards: u16) {
    let mut cluster = ProcessCluster::start_with(3, move |id| shard_flags(id, shards)).await;
    let load = Load::start(&cluster, &["bank", "append_once", "watch", "leases"], 4).await;
    for _ in 0..3 {
        load.more_writes(200, &cluster).await;
        cluster.kill_all();
        cluster.restart_all();
    }
    load.more_writes(200, &cluster).await;
    cluster.wait_converged().await;
    load.finish(&cluster).await;
}
