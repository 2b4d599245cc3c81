//! Leader killed with -9 while clients run transactions, hold locks and read pinned revisions.
//!
//! History is compacted after a second.
//!
//! Invariants: transfers keep the sum, happen at most once, and none that was acknowledged is lost;
//! fencing tokens only grow, and no older one is accepted after a newer one; a pinned revision
//! reads the same for as long as it is held.

use aspen_tests::{ProcessCluster, shard_flags};

use crate::load::Load;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn process_transactions_locks_and_pins_survive_their_leader() {
    survive_their_leader(1, &["transactions", "locks", "pins"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_transactions_locks_and_pins_of_three_shards_survive_a_leader() {
    // Transactions over shards are not counted as writes: registers show that the cluster serves.
    survive_their_leader(3, &["sharded_bank", "locks", "pins", "register"]).await;
}

async fn survive_their_leader(shards: u16, workloads: &[&str]) {
    let arguments = move |id| {
        let history = ["--history-ms", "1000"].map(str::to_owned);
        shard_flags(id, shards).into_iter().chain(history).collect()
    };
    let mut cluster = ProcessCluster::start_with(3, arguments).await;
    let load = Load::start(&cluster, workloads, 6).await;
    load.more_writes(200, &cluster).await;
    let leader = cluster.wait_leader(|_| true).await;
    cluster.kill(leader);
    cluster.wait_leader(|id| id != leader).await;
    load.more_writes(200, &cluster).await;
    cluster.restart(leader);
    cluster.wait_converged().await;
    load.more_writes(100, &cluster).await;
    load.finish(&cluster).await;
}
