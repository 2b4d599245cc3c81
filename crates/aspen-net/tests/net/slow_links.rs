//! Transfers, whose timeouts restart with their progress.

use std::time::Duration;

use aspen_core::runtime::progress::Progress;
use aspen_core::{Lane, NodeId, Rights, TransportError, runtime};
use futures_util::future::join_all;

use crate::support::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_delivered_transfer_times_out_although_its_connection_is_busy() {
    let (nodes, to, progress) = (cluster(2).await, NodeId::new(2), Progress::default());
    let (transport, lane) = (nodes[0].net.transport(), Lane::Consensus);
    let echo = || peer_call(&nodes[0], 2, lane, message(KIND_ECHO, vec![7; 100_000]));
    echo().await.unwrap();
    assert!(transport.is_connected(to) && !transport.is_connected(NodeId::new(3)));
    let request = message(KIND_BLOCK, vec![7; 100_000]);
    let stalled = transport.transfer(to, lane, request, Duration::from_millis(500), &progress);
    let result = tokio::select! {
        result = runtime::timeout(PATIENCE, stalled) => result.unwrap(),
        () = async { while echo().await.is_ok() {} } => panic!("an echo failed"),
    };
    assert!(matches!(result, Err(TransportError::Timeout { .. })), "{result:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn transfers_that_await_their_answers_leave_the_queue_to_others() {
    let (nodes, progress) = (cluster(2).await, Progress::default());
    let transport = nodes[0].net.transport();
    let transfers = (0..14).map(|_| {
        let request = message(KIND_BLOCK, vec![7; 1 << 20]);
        transport.transfer(NodeId::new(2), Lane::Bulk, request, PATIENCE, &progress)
    });
    tokio::select! {
        () = until("all have arrived", || nodes[1].handler.peer_calls.lock().len() == 14) => {}
        _ = join_all(transfers) => panic!("the transfers ended early"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_without_progress_times_out_within_a_scope() {
    let nodes = cluster(1).await;
    let (client, peer) = (client_of(&nodes[0], Rights::Read).await, address(&nodes[0]));
    client.call(&peer, read("k"), PATIENCE).await.unwrap();
    let call = client.call(&peer, read("block"), Duration::from_millis(300));
    let result = runtime::timeout(PATIENCE, Progress::default().scope(call)).await;
    assert!(result.unwrap().is_err());
}
