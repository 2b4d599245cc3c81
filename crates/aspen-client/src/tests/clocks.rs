//! A client whose wall clock differs from those of the nodes.

use aspen_core::{KeyValueStore, runtime};

use super::fake::{FakeCluster, key};

const HOUR_MS: u64 = 3_600_000;

/// Returns by how many hours a client corrects its clock, given those by which the nodes are ahead.
async fn correction(hours: [u64; 3]) -> u64 {
    let cluster = FakeCluster::three();
    cluster.script.lock().ahead_ms = (1..).zip(hours.map(|hours| hours * HOUR_MS)).collect();
    let client = cluster.client(&[1, 2, 3]);
    client.get(key("k")).await.unwrap();
    (client.cluster_time_ms() + HOUR_MS / 2 - runtime::unix_time_ms()) / HOUR_MS
}

#[tokio::test(start_paused = true)]
async fn the_clock_is_corrected_only_as_far_as_every_node_disagrees() {
    assert_eq!(correction([2, 2, 2]).await, 2);
    assert_eq!(correction([5, 2, 3]).await, 2);
    for hours in [[0, 2, 2], [2, 0, 2], [2, 2, 0]] {
        assert_eq!(correction(hours).await, 0);
    }
}
