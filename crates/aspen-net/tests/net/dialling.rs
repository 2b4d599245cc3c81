//! Peers that are far away, or have wrong addresses among their right ones.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::{ClientRequest, ControlRequest, runtime};
use aspen_net::{NetTimings, NodeNetOptions, PeerAddress};
use tokio::net::UdpSocket;

use crate::support::*;

/// Returns an address that leads one client to the node, with this round trip.
async fn distant(node: &Node, rtt_ms: u64) -> SocketAddr {
    let socket = Arc::new(UdpSocket::bind("127.0.0.1:0").await.unwrap());
    let (address, node) = (socket.local_addr().unwrap(), node.net.bound_addresses()[0]);
    runtime::spawn(async move {
        let (mut client, mut buffer) = (None, [0; 2_048]);
        while let Ok((len, from)) = socket.recv_from(&mut buffer).await {
            let client = *client.get_or_insert(from);
            let to = if from == node { client } else { node };
            let (socket, packet) = (Arc::clone(&socket), buffer[..len].to_vec());
            runtime::spawn(async move {
                runtime::sleep(Duration::from_millis(rtt_ms / 2)).await;
                socket.send_to(&packet, to).await
            });
        }
    });
    address
}

/// Calls a node at these addresses until it answers, and returns the address in use.
async fn reach(node: &Node, addresses: Vec<SocketAddr>, calls: usize) -> SocketAddr {
    let client = default_client(node, Vec::new()).await;
    let peer = PeerAddress { addresses, ..address(node) };
    for _ in 0..calls {
        until_ok(|| client.call(&peer, read("k"), PATIENCE)).await;
    }
    client.probe(&peer, PATIENCE).await.unwrap().address.parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_nearer_node_at_a_wrong_address_does_not_hide_the_peer() {
    let (node, other) = (start(options(1)).await, start(options(2)).await);
    let right = distant(&node, 200).await;
    assert_eq!(reach(&node, vec![other.net.bound_addresses()[0], right], 1).await, right);
}

#[tokio::test(flavor = "multi_thread")]
async fn default_timeouts_allow_a_round_trip_of_two_seconds() {
    let node = start(NodeNetOptions { timings: NetTimings::default(), ..options(1) }).await;
    let far = distant(&node, 2_000).await;
    reach(&node, vec![far], 0).await;
    assert!(node.net.metrics().client_connections > 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn traffic_stays_at_the_advertised_address_although_another_is_faster() {
    let node = start(options(1)).await;
    let advertised = distant(&node, 50).await;
    assert_eq!(reach(&node, vec![advertised], 20).await, advertised);
}

#[tokio::test(flavor = "multi_thread")]
async fn silence_names_the_address_and_the_tickets_address_is_tried_too() {
    let node = start(options(1)).await;
    let silent = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let wrong = PeerAddress { addresses: vec![silent.local_addr().unwrap()], ..address(&node) };
    let client = default_client(&node, Vec::new()).await;
    let error = client.call(&wrong, read("k"), PATIENCE).await.unwrap_err().to_string();
    assert!(error.contains(&wrong.texts()[0]) && error.contains("UDP"), "{error}");
    let unbatched = ClientRequest::Control(ControlRequest::NodeReports);
    let error = client.call(&wrong, unbatched, Duration::from_millis(10)).await.unwrap_err();
    assert!(error.to_string().contains("UDP"), "cut short by its deadline: {error}");
    let client = default_client(&node, node.net.bound_addresses()).await;
    until_ok(|| client.call(&wrong, read("k"), PATIENCE)).await;
}
