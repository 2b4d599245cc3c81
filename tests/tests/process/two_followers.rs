//! Two of five nodes killed with -9 under load, and the leader killed when they return.
//!
//! Invariant: no acknowledged write is lost and none is applied twice, whoever leads next.

use aspen_tests::{ProcessCluster, shard_flags};

use crate::load::Load;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn process_of_five_two_followers_then_the_leader_are_killed() {
    are_killed_in_turn(1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn process_of_five_with_three_shards_two_followers_then_a_leader_are_killed() {
    are_killed_in_turn(3).await;
}

async fn are_killed_in_turn(shards: u16) {
    let mut cluster = ProcessCluster::start_with(5, move |id| shard_flags(id, shards)).await;
    let load = Load::start(&cluster, &["bank", "append_once", "watch", "leases"], 2).await;
    let leader = cluster.wait_leader(|_| true).await;
    let followers: Vec<u64> = cluster.ids().into_iter().filter(|id| *id != leader).collect();
    load.more_writes(100, &cluster).await;
    followers[..2].iter().for_each(|id| cluster.kill(*id));
    load.more_writes(200, &cluster).await;
    followers[..2].iter().for_each(|id| cluster.restart(*id));
    cluster.kill(leader);
    // Of the four voters left, two lack the last writes and two have them.
    load.more_writes(200, &cluster).await;
    cluster.restart(leader);
    cluster.wait_converged().await;
    load.finish(&cluster).await;
}
