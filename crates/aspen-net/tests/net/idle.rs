//! Clients that have nothing to send.

use std::pin::pin;
use std::time::Duration;

use aspen_core::{NodeId, Rights, runtime};
use futures_util::FutureExt;
use tokio::runtime::Runtime;

use crate::support::*;

/// Longer than the silence after which a connection between members would have ended.
const IDLE_TIME: Duration = Duration::from_secs(3);

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_connection_stays_open_almost_without_packets() {
    let node = start(options_with_short_timeouts(1)).await;
    let (client, peer) = (client_of(&node, Rights::Read).await, address(&node));
    client.call(&peer, read("k"), PATIENCE).await.unwrap();
    // The start of a connection probes the path's size.
    runtime::sleep(IDLE_TIME / 3).await;
    let before = client.metrics().traffic.datagrams_out;
    runtime::sleep(IDLE_TIME).await;
    let sent = client.metrics().traffic.datagrams_out - before;
    assert!(sent <= 3, "{sent} datagrams");
    client.call(&peer, read("k"), PATIENCE).await.unwrap();
    assert_eq!(client.metrics().reconnects, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_request_to_a_live_node_keeps_its_connection() {
    let node = start(options_with_short_timeouts(1)).await;
    let (client, peer) = (client_of(&node, Rights::Read).await, address(&node));
    let mut call = pin!(client.call(&peer, read("block"), PATIENCE));
    assert!(runtime::timeout(IDLE_TIME, &mut call).await.is_err());
    node.handler.gate.0.add_permits(1);
    assert_eq!(key_of(&call.await.unwrap()), "block");
}

#[test]
fn a_witness_ends_the_connection_to_a_dead_node() {
    let (here, there) = (Runtime::new().unwrap(), Runtime::new().unwrap());
    let dying = there.block_on(start(options_with_short_timeouts(2)));
    here.block_on(async {
        let nodes = [start(options_with_short_timeouts(1)).await, dying];
        introduce(&nodes);
        let (witness, peer) = (address(&nodes[0]), address(&nodes[1]));
        peer_call(&nodes[0], 2, aspen_core::Lane::Consensus, message(KIND_ECHO, "")).await.unwrap();
        let client = client_of(&nodes[0], Rights::Read).await;
        client.call(&peer, read("k"), PATIENCE).await.unwrap();
        let mut monitor = pin!(client.monitor(&peer, &witness));
        assert!(runtime::timeout(IDLE_TIME, &mut monitor).await.is_err(), "the node is alive");
        // No task of the node goes on: no packet is sent, as after kill -9.
        there.shutdown_background();
        runtime::timeout(PATIENCE, monitor).await.unwrap();
        // A connection that was still open would take the request, and lose it.
        let error = client.call(&peer, read("k"), Duration::from_millis(100)).await.unwrap_err();
        assert!(!error.may_have_happened(), "{error}");
        std::mem::forget(nodes);
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_only_the_witness_has_lost_keeps_its_connection() {
    let nodes = cluster(2).await;
    let (witness, peer) = (address(&nodes[0]), address(&nodes[1]));
    peer_call(&nodes[0], 2, aspen_core::Lane::Consensus, message(KIND_ECHO, "")).await.unwrap();
    let client = client_of(&nodes[0], Rights::Read).await;
    client.call(&peer, read("k"), PATIENCE).await.unwrap();
    let mut monitor = pin!(client.monitor(&peer, &witness));
    assert!(runtime::timeout(IDLE_TIME / 3, &mut monitor).await.is_err());
    nodes[1].net.set_peers(vec![nodes[1].net.record()]);
    runtime::timeout(PATIENCE, monitor).await.unwrap();
    assert!(!nodes[0].net.peer_online(NodeId::new(2)));
    client.call(&peer, read("k"), PATIENCE).await.unwrap();
    assert_eq!(client.metrics().reconnects, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_is_told_when_the_cluster_grows() {
    let mut nodes = cluster(1).await;
    let (client, peer) = (client_of(&nodes[0], Rights::Read).await, address(&nodes[0]));
    let mut growth = client.await_more_members(&peer, 1).boxed();
    assert!(runtime::timeout(IDLE_TIME / 3, &mut growth).await.is_err());
    nodes.push(start(options(2)).await);
    introduce(&nodes);
    runtime::timeout(PATIENCE, growth).await.unwrap();
}
