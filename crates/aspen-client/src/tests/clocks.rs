//! A client whose wall clock differs from those of the nodes.

use std::time::Duration;

use aspen_core::{KeyValueStore, runtime};

use super::fake::{FakeCluster, key};

const HOUR_MS: u64 = 3_600_000;

/// Returns by how many hours a client corrects its clock, given those by which the nodes are ahead.
async fn correction(hours: [u64; 3]) -> u64 {
    correction_among(hours, &[1, 2, 3], &[]).await
}

async fn correction_among(hours: [u64; 3], ticket: &[u8], down: &[u8]) -> u64 {
    let cluster = FakeCluster::three();
    cluster.script.lock().down.extend(down);
    cluster.script.lock().ahead_ms = (1..).zip(hours.map(|hours| hours * HOUR_MS)).collect();
    let client = cluster.client(ticket);
    client.get(key("k")).await.unwrap();
    if ticket.len() == 1 {
        // The first refresh names the other nodes.
        runtime::sleep(Duration::from_secs(1)).await;
    }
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

#[tokio::test(start_paused = true)]
async fn one_wrong_clock_is_not_followed_while_the_other_nodes_are_down() {
    assert_eq!(correction_among([2, 0, 0], &[1, 2, 3], &[2, 3]).await, 0);
    assert_eq!(correction_among([2, 2, 0], &[1, 2, 3], &[3]).await, 2);
}

#[tokio::test(start_paused = true)]
async fn the_wrong_clock_of_the_only_node_in_a_ticket_is_checked_against_the_others() {
    assert_eq!(correction_among([2, 0, 0], &[1], &[]).await, 0);
    assert_eq!(correction_among([2, 2, 2], &[1], &[]).await, 2);
}
