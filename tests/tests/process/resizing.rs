//! Changes of the number of shards while clients write and nodes are killed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use aspen_client::Client;
use aspen_core::request::growth::{GetGrowth, GrowthPolicy, SetGrowth};
use aspen_core::{
    ControlRequest, ControlResponse, GroupId, Key, KeyValueStore, ResizePhase, ResizeRequest,
    ResizeStatus, ShardId, Value,
};
use aspen_tests::ProcessCluster;

use crate::kill_nodes::Writers;

/// Each change with the phase in which a node is killed, and the node.
const CHANGES: [(u16, ResizePhase, u64); 4] = [
    (16, ResizePhase::Preparing, 1),
    (5, ResizePhase::Copying, 2),
    (8, ResizePhase::Following, 3),
    (3, ResizePhase::Switching, 4),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes minutes; `cargo xtask test --full` runs it"]
async fn process_resize_while_nodes_are_killed() {
    // Old shards stay for as long as the history, and each of their replicas costs CPU time.
    let flags = |_| ["--history-ms", "15000"].map(str::to_owned).to_vec();
    let mut cluster = ProcessCluster::start_with(5, flags).await;
    let client = Arc::new(cluster.client().await);
    let writers = Writers::start(&client);
    writers.more_writes(&cluster).await;
    for (shards, phase, id) in CHANGES {
        start(&client, &cluster, shards, None).await;
        wait_for(&client, &cluster, phase).await;
        cluster.kill(id);
        // Every shard needs all five nodes, so one that never became a voter holds up the switch.
        let is_voter = phase != ResizePhase::Preparing;
        let without_it = if is_voter { ResizePhase::Done } else { ResizePhase::Following };
        wait_for(&client, &cluster, without_it).await;
        writers.more_writes(&cluster).await;
        cluster.restart(id);
        let done = wait_for(&client, &cluster, ResizePhase::Done).await;
        assert_eq!(
            (done.phase, done.to),
            (ResizePhase::Done, shards),
            "{done:?}\n{}",
            cluster.logs()
        );
        writers.more_writes(&cluster).await;
    }
    writers.check(&client).await;
    client.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn process_a_cluster_announces_its_growth_and_spreads_over_new_nodes() {
    let flags = |_| ["--shards", "3", "--replication", "3"].map(str::to_owned).to_vec();
    let mut cluster = ProcessCluster::start_with(3, flags).await;
    let disk = cluster.wait_for(|status| Ok(status.nodes[0].disk_used_percent)).await;
    if disk > Some(45) {
        let reason = "automatic growth needs a disk that is at most 45 % full";
        return aspen_tests::skip("disk-space", reason);
    }
    let client = Arc::new(cluster.client().await);
    let (writers, mut policy) = (Writers::start(&client), GrowthPolicy::up_to(6));
    client.request(&SetGrowth { policy: Some(policy) }).await.unwrap();
    let plan = async || client.request(&GetGrowth).await.unwrap().unwrap().plan;
    assert_eq!(plan().await, None);

    (4..=6).for_each(|id| cluster.add(id));
    cluster.wait_for(|status| status.nodes.get(5).map(drop).ok_or("too few nodes".into())).await;
    let announced = plan().await.unwrap();
    assert!(announced.shards == 6 && announced.reason.contains("nodes (6)"), "{announced:?}");
    assert!(ask(&client, ResizeRequest::Status).await.is_err(), "it starts only after the notice");

    policy.notice_ms = 0;
    client.request(&SetGrowth { policy: Some(policy) }).await.unwrap();
    assert_eq!(wait_for(&client, &cluster, ResizePhase::Done).await.phase, ResizePhase::Done);
    let spread = cluster.wait_for(|status| {
        let leader =
            |id| status.groups.iter().find(|group| group.metrics.group == id)?.metrics.leader;
        let shards = status.shards.iter().flat_map(|map| &map.shards);
        let leaders: BTreeSet<_> = shards.filter_map(|shard| leader(shard.group)).collect();
        if leaders.len() == 6 { Ok(()) } else { Err(format!("the leaders are {leaders:?}")) }
    });
    spread.await;
    assert_eq!(plan().await, None);
    writers.check(&client).await;
    client.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_leaders_of_new_shards_are_spread_before_the_switch() {
    let cluster = ProcessCluster::start_with(3, |_| Vec::new()).await;
    let client = cluster.client().await;
    for number in 0..16 {
        let key = Key::new(number.to_string()).unwrap();
        client.set(key, Value::new(vec![1; 1_000_000]).unwrap()).await.unwrap();
    }
    start(&client, &cluster, 3, Some(1)).await;
    assert!(ask(&client, ResizeRequest::Pause).await.unwrap().is_paused);
    let spread = cluster.wait_for(|status| {
        let old = [GroupId::META, GroupId::shard(ShardId::new(0))];
        let new = status.groups.iter().filter(|group| !old.contains(&group.metrics.group));
        let leaders: BTreeSet<_> = new.filter_map(|group| group.metrics.leader).collect();
        if leaders.len() == 3 { Ok(()) } else { Err(format!("the leaders are {leaders:?}")) }
    });
    spread.await;
    client.close().await;
}

async fn ask(client: &Client, request: ResizeRequest) -> Result<ResizeStatus, String> {
    match client.control(ControlRequest::Resize(request)).await {
        Ok(ControlResponse::Resize(Some(status))) => Ok(*status),
        other => Err(format!("{other:?}")),
    }
}

async fn start(client: &Client, cluster: &ProcessCluster, shards: u16, mb_per_s: Option<u32>) {
    let mut last = String::new();
    for _ in 0..600 {
        match ask(client, ResizeRequest::Start { shards, mb_per_s }).await {
            Ok(_) => return,
            Err(error) => last = error,
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("a resize to {shards} shards does not begin: {last}\n{}", cluster.logs());
}

/// Waits until a change has come so far, or further.
async fn wait_for(client: &Client, cluster: &ProcessCluster, phase: ResizePhase) -> ResizeStatus {
    let mut last = None;
    for _ in 0..4_800 {
        last = Some(ask(client, ResizeRequest::Status).await);
        if let Some(Ok(status)) = &last
            && status.phase as u8 >= phase as u8
        {
            return status.clone();
        }
        tokio::time::sleep(Duration::from_millis(25)).await;
    }
    panic!("it does not come to {phase:?}: {last:?}\n{}", cluster.logs());
}
