//! Nodes lost for good, whose replicas are rebuilt on other nodes.

use std::collections::BTreeSet;

use aspen_core::{ClusterStatus, NodeId};
use aspen_tests::ProcessCluster;

use crate::load::Load;

const SHARDS: usize = 16;

/// How many replicas each shard has.
const REPLICATION: usize = 3;

/// How long a node is down before its replicas are replaced, in milliseconds: longer than it takes
/// to start a cluster on busy cores.
const REPLACE_AFTER_MS: &str = "10000";

fn arguments(id: u64) -> Vec<String> {
    let of_cluster = ["--shards", "16", "--replication", "3"];
    let of_cluster = if id == 1 { &of_cluster[..] } else { &[] };
    let all = of_cluster.iter().chain(&["--replace-after-ms", REPLACE_AFTER_MS]);
    all.map(|argument| (*argument).to_owned()).collect()
}

/// Whether every shard has a leader and all its replicas, none of them on a lost node.
fn is_replaced(status: &ClusterStatus, lost: &[u64]) -> bool {
    let lost: BTreeSet<NodeId> = lost.iter().copied().map(NodeId::new).collect();
    let shards = status.shards.as_ref().map_or(&[][..], |map| &map.shards);
    shards.len() == SHARDS
        && shards.iter().all(|shard| {
            let led = status.groups.iter().find(|group| group.metrics.group == shard.group);
            let voters = led.map(|group| group.metrics.voters.iter().copied().collect());
            let replicas: BTreeSet<NodeId> = shard.replicas.iter().copied().collect();
            replicas.len() == REPLICATION
                && replicas.is_disjoint(&lost)
                && voters == Some(replicas)
                && led.is_some_and(|group| group.metrics.leader == Some(group.metrics.node))
        })
}

async fn wait_replaced(cluster: &ProcessCluster, lost: &[u64]) {
    cluster
        .wait_for(|status| match is_replaced(status, lost) {
            true => Ok(()),
            false => Err(format!("without {lost:?}: {:?} {:?}", status.shards, status.placement)),
        })
        .await;
}

/// Money is moved between accounts of several shards the whole time, and none of it is lost. The
/// registers' writes show that the cluster serves: transactions over shards are not counted.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn process_sixteen_shards_outlive_two_lost_nodes_and_use_a_spare() {
    let mut cluster = ProcessCluster::start_with(5, arguments).await;
    let load = Load::start(&cluster, &["sharded_bank", "register"], 16).await;
    load.more_writes(50, &cluster).await;

    cluster.kill(2);
    load.more_writes(50, &cluster).await;
    // Until then a second loss would leave some shard without a majority.
    wait_replaced(&cluster, &[2]).await;

    cluster.kill(4);
    load.more_writes(50, &cluster).await;
    cluster.add(6);
    wait_replaced(&cluster, &[2, 4]).await;
    let holds = |status: &ClusterStatus| {
        let shards = &status.shards.as_ref().unwrap().shards;
        shards.iter().any(|shard| shard.replicas.contains(&NodeId::new(6)))
    };
    cluster.wait_for(|status| holds(status).then_some(()).ok_or_else(String::new)).await;
    load.more_writes(50, &cluster).await;
    load.finish(&cluster).await;
}
