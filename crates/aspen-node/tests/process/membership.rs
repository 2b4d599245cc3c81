//! Who belongs to a cluster, and how that changes.

use std::collections::BTreeSet;

use aspen_client::Client;
use aspen_core::{ClusterStatus, ControlError, ControlRequest, GroupId, NodeId, NodeState, Rights};
use aspen_node::{JoinFailure, StartError};

use crate::cluster::{
    Dirs, answer_until, answer_with, free_address, get, serving, set, status_until, stop, value,
    voters_everywhere,
};

#[tokio::test(flavor = "multi_thread")]
async fn process_a_removed_node_leaves_for_good() {
    let dirs = Dirs::new();
    let ops = free_address();
    let mut nodes = dirs.three_with(|builder| builder.ops_listen(ops)).await;
    set(&nodes[0], "k", "v").await;
    answer_until(ops, "/ready", "200 OK").await;
    let ticket = nodes[2].ticket(Rights::Admin).unwrap();
    let remove = ControlRequest::RemoveNode { node: NodeId::new(3) };
    nodes[1].client().control(remove.clone()).await.unwrap();
    let two = status_until(&nodes[1], |status| voters_everywhere(status, &[1, 2])).await;
    assert_eq!(two.groups.iter().map(|group| group.metrics.learners.len()).sum::<usize>(), 0);
    nodes[0].client().control(remove).await.unwrap();
    let answer = answer_with(ops, "/ready", "removed").await;
    assert!(answer.contains("503 Service Unavailable"), "{answer}");
    for node in &nodes[..2] {
        status_until(node, |status| status.nodes.len() == 2).await;
    }
    // It answers nobody any more, for it does not hear what becomes of the cluster. Clients, which
    // begin with any node, turn to the others.
    for _ in 0..8 {
        let client = Client::connect(&ticket).await.unwrap();
        let news = client.status().await.unwrap();
        assert_eq!(news.nodes.len(), 2, "{news:#?}");
    }

    let ticket = nodes[0].ticket(Rights::Admin).unwrap();
    nodes.remove(2).shutdown().await;
    std::fs::remove_dir_all(dirs.dir(3)).unwrap();
    let back = dirs.builder(3).join(ticket.clone()).start().await.unwrap_err();
    assert!(matches!(back, StartError::Join(JoinFailure::Refused(_))), "{back}");
    assert!(back.to_string().contains("was removed"), "{back}");

    let fourth = serving(dirs.builder(4).join(ticket).start().await.unwrap()).await;
    status_until(&fourth, |status| voters_everywhere(status, &[1, 2, 4])).await;
    assert_eq!(get(&fourth, "k").await, Some(value("v")));
    nodes.push(fourth);
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn process_the_leader_can_be_removed_and_voters_chosen() {
    let dirs = Dirs::new();
    let mut nodes = dirs.three().await;
    let voters: BTreeSet<NodeId> = [1, 2].map(NodeId::new).into();
    let change = ControlRequest::ChangeMembership { voters };
    nodes[2].client().control(change).await.unwrap();
    let learner = |status: &aspen_core::ClusterStatus| {
        status.groups.iter().all(|group| group.metrics.learners == [NodeId::new(3)])
    };
    status_until(&nodes[2], learner).await;

    let voters: BTreeSet<NodeId> = [1, 2, 3].map(NodeId::new).into();
    nodes[2].client().control(ControlRequest::ChangeMembership { voters }).await.unwrap();
    let remove = ControlRequest::RemoveNode { node: NodeId::new(1) };
    nodes[2].client().control(remove).await.unwrap();
    status_until(&nodes[2], |status| voters_everywhere(status, &[2, 3])).await;
    set(&nodes[2], "k", "v").await;
    nodes.remove(0).shutdown().await;
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn process_leadership_moves_and_requests_that_make_no_sense_change_nothing() {
    let dirs = Dirs::new();
    let nodes = dirs.three().await;
    let client = nodes[0].client();
    let data = GroupId::from_raw(1);
    let transfer = ControlRequest::TransferLeader { group: data, to: NodeId::new(2) };
    client.control(transfer).await.unwrap();
    let moved = |status: &aspen_core::ClusterStatus| {
        let group = status.groups.iter().find(|group| group.metrics.group == data);
        group.is_some_and(|group| group.metrics.leader == Some(NodeId::new(2)))
    };
    status_until(&nodes[2], moved).await;
    set(&nodes[0], "k", "v").await;
    for request in [
        ControlRequest::AddLearner { node: NodeId::new(9) },
        ControlRequest::RemoveNode { node: NodeId::new(9) },
        ControlRequest::ChangeMembership { voters: BTreeSet::new() },
        ControlRequest::TransferLeader { group: data, to: NodeId::new(9) },
    ] {
        let error = client.control(request.clone()).await.unwrap_err();
        assert!(matches!(error, ControlError::Invalid(_)), "{request:?}: {error}");
    }
    let snapshot = ControlRequest::TriggerSnapshot { group: data };
    client.control(snapshot).await.unwrap();
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn process_a_node_that_moved_tells_the_others() {
    let dirs = Dirs::new();
    let mut nodes = dirs.three().await;
    let old = nodes[2].record();
    nodes.remove(2).shutdown().await;
    // The kept port is forgotten, so that the system chooses another.
    std::fs::remove_file(dirs.dir(3).join("listen")).unwrap();
    let moved = serving(dirs.builder(3).start().await.unwrap()).await;
    let new = moved.record();
    assert_ne!(old.addresses, new.addresses);
    let known =
        |status: &aspen_core::ClusterStatus| status.nodes.iter().any(|node| node.record == new);
    status_until(&nodes[0], known).await;
    nodes.push(moved);
    stop(nodes).await;
}

/// After new addresses for all machines at once none found another: a ticket's addresses were
/// thrown away by a node that had a cluster, and none wrote a ticket before it served.
#[tokio::test(flavor = "multi_thread")]
async fn process_nodes_that_have_all_moved_find_together_by_a_new_ticket() {
    let dirs = Dirs::new();
    let nodes = dirs.three().await;
    set(&nodes[0], "k", "v").await;
    let before = nodes[0].record();
    stop(nodes).await;
    for id in 1..=3 {
        std::fs::remove_file(dirs.dir(id).join("listen")).unwrap();
    }
    let first = dirs.builder(1).start().await.unwrap();
    assert_ne!(first.record().addresses, before.addresses);
    let ticket = std::fs::read_to_string(dirs.dir(1).join("ticket")).unwrap();
    let second = dirs.builder(2).join(ticket.clone()).start().await.unwrap();
    let third = dirs.builder(3).join(ticket).start().await.unwrap();
    let nodes = [serving(first).await, serving(second).await, serving(third).await];
    for node in &nodes {
        assert_eq!(get(node, "k").await, Some(value("v")));
        // The rest learns where it is from the cluster.
        let online = |status: &ClusterStatus| {
            status.nodes.iter().all(|node| node.state == NodeState::Online)
        };
        status_until(node, online).await;
    }
    stop(nodes).await;
}
