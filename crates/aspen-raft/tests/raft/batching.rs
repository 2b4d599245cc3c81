//! How many entries a stream of writes takes. Time is paused, so the machine does not matter.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::{ClusterController, GroupId, runtime};
use aspen_raft::{Group, RaftOptions};
use aspen_storage::{MemoryDisk, MemoryLogStore, MemoryStateMachine};
use futures_util::future::join_all;

use crate::cluster::*;

const MS: Duration = Duration::from_millis(1);
const STEPS: u32 = 40;

/// Opens a second group, since the entries of the meta group never wait. Returns its leader.
async fn open_data_group(cluster: &Cluster, dir: &Path) -> Arc<Group> {
    let (id, mut groups) = (GroupId::ETCD, Vec::new());
    for node in 1..=3 {
        let state = MemoryStateMachine::open(&MemoryDisk::new(id, dir.join(node.to_string())));
        let log = MemoryLogStore::new().group(id);
        groups.push(cluster.host(node).open_group(id, log, state).await.unwrap());
    }
    cluster.host(1).init(id, (1..=3).map(record).collect()).await.unwrap();
    let led = groups[0].wait_metrics(PATIENCE, |metrics| metrics.leader.is_some()).await.unwrap();
    groups.swap_remove(led.leader.unwrap().get() as usize - 1)
}

/// Makes `calls` of `writes` each millisecond. Returns the entries, and the slowest call's time.
async fn stream(round_trip: Duration, calls: u32, writes: usize) -> (u64, Duration) {
    let cluster = Cluster::new(3, RaftOptions::default()).await;
    cluster.network.set_delay(round_trip);
    let dir = tempfile::tempdir().unwrap();
    let leader = open_data_group(&cluster, dir.path()).await;
    write(&leader, put("k", "first")).await.unwrap();
    runtime::sleep(2 * round_trip).await;
    let applied = || leader.metrics().applied.unwrap().get();
    let (before, leader) = (applied(), &leader);
    let call = |number: u32| async move {
        runtime::sleep((number / calls + 1) * MS).await;
        let began = runtime::now();
        let replies = leader.propose(vec![put("k", "v"); writes]).await;
        assert!(replies.iter().all(Result::is_ok), "{replies:?}");
        runtime::elapsed(began)
    };
    let slowest = join_all((0..STEPS * calls).map(call)).await.into_iter().max().unwrap();
    runtime::sleep(2 * round_trip).await;
    (applied() - before, slowest)
}

#[tokio::test(start_paused = true)]
async fn on_a_fast_link_only_partly_filled_entries_of_many_calls_wait() {
    let (entries, slowest) = stream(2 * MS, 5, 2).await;
    assert!(entries < u64::from(STEPS * 3 / 4) && slowest <= 4 * MS, "{entries}, {slowest:?}");
    for (calls, writes) in [(3, 1), (1, 10), (4, 8)] {
        assert_eq!(
            stream(2 * MS, calls, writes).await,
            (STEPS.into(), 2 * MS),
            "{calls} of {writes}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn on_a_slow_link_no_write_waits_for_an_earlier_round_trip() {
    let (_, slowest) = stream(20 * MS, 5, 2).await;
    assert!(slowest <= 21 * MS, "{slowest:?}");
}
