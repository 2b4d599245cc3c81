//! Copied and vanished directories, and nodes that are lost or replaced.

use aspen_core::{ClusterStatus, ControlRequest, GroupId, NodeId, Rights, runtime};
use aspen_net::Ticket;
use aspen_node::{JoinFailure, Node, NodeBuilder, StartError};

use crate::cluster::{
    COOKIE, Dirs, PATIENCE, await_file, get, serving, set, status_until, stop, value,
    voters_everywhere,
};
use crate::set_back::copy;

/// Copies a node's directory to another machine, where it gets another address.
fn copied(dirs: &Dirs, id: u64) -> NodeBuilder {
    let dir = dirs.dir(10 + id);
    copy(&dirs.dir(id), &dir);
    std::fs::remove_file(dir.join("listen")).unwrap();
    dirs.builder(id).configure(|config| config.dir = dir)
}

/// Returns why a node is refused, at its start or a moment later.
async fn refusal(builder: NodeBuilder) -> String {
    let node = match builder.start().await {
        Ok(node) => node,
        Err(StartError::Join(JoinFailure::Refused(reason))) => return reason,
        Err(error) => panic!("{error}"),
    };
    runtime::timeout(PATIENCE, node.failed()).await.unwrap();
    let reason = node.lost_files().await.unwrap();
    node.shutdown().await;
    reason
}

#[tokio::test(flavor = "multi_thread")]
async fn process_the_old_directory_of_a_moved_node_never_serves_again() {
    let dirs = Dirs::new();
    let mut nodes = dirs.three().await;
    nodes.pop().unwrap().shutdown().await;
    nodes.push(serving(copied(&dirs, 3).start().await.unwrap()).await);
    set(&nodes[2], "k", "v").await;
    let record = nodes[2].record();
    for node in &nodes {
        status_until(node, |status| status.nodes.iter().any(|it| it.record == record)).await;
    }

    assert!(refusal(dirs.builder(3)).await.contains("Copied directories"));
    nodes.remove(0).shutdown().await;
    assert_eq!(get(&nodes[1], "k").await, Some(value("v")));
    stop(nodes).await;
    let alone = dirs.builder(3).start().await.unwrap_err();
    assert!(alone.to_string().contains("Copied directories") && !alone.may_pass(), "{alone}");
}

#[tokio::test(flavor = "multi_thread")]
async fn process_a_copy_of_a_running_cluster_leaves_it_alone() {
    let dirs = Dirs::new();
    let nodes = dirs.three().await;
    set(&nodes[0], "k", "v").await;
    for copy in [1, 2, 3].map(|id| copied(&dirs, id)) {
        assert!(refusal(copy).await.contains("Copied directories"));
    }
    for node in &nodes {
        set(node, "k", "w").await;
        assert_eq!(node.lost_files().await, None);
    }
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn process_the_ticket_of_a_copy_does_not_name_the_original() {
    let dirs = Dirs::new();
    stop(dirs.three().await).await;
    let copy = copied(&dirs, 1).start().await.unwrap();
    let ticket: Ticket = await_file(&dirs.dir(11).join("ticket")).await.trim().parse().unwrap();
    assert_eq!(Vec::from_iter(ticket.peers.iter().map(|it| it.endpoint)), [copy.record().endpoint]);
    let status = copy.status().await.unwrap();
    assert!(status.nodes[1..].iter().all(|node| node.record.addresses.is_empty()), "{status:?}");
    copy.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn process_a_resumed_node_founds_no_cluster_in_place_of_its_directory() {
    let dirs = Dirs::new();
    let node = dirs.bootstrap().await;
    set(&node, "k", "v").await;
    let builder =
        NodeBuilder::new(1, dirs.dir(1)).cookie(COOKIE).bootstrap().resume(node.cluster());
    node.shutdown().await;
    std::fs::rename(dirs.dir(1), dirs.dir(9)).unwrap();
    let error = builder.clone().start().await.unwrap_err();
    assert!(error.may_pass() && error.to_string().contains("no longer holds"), "{error}");
    assert!(!dirs.dir(1).exists());

    std::fs::rename(dirs.dir(9), dirs.dir(1)).unwrap();
    let node = serving(builder.start().await.unwrap()).await;
    assert_eq!(get(&node, "k").await, Some(value("v")));
    node.shutdown().await;
}

fn meta_voters(status: &ClusterStatus) -> Vec<u64> {
    let meta = status.groups.iter().filter(|group| group.metrics.group == GroupId::META);
    meta.flat_map(|group| &group.metrics.voters).map(|node| node.get()).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn process_a_lost_voter_is_replaced_and_rejoins_after_all_of_its_peers() {
    let dirs = Dirs::new();
    let builder = |id| dirs.builder(id).configure(|config| config.replace_after_ms = 2_000);
    let first = serving(builder(1).bootstrap().start().await.unwrap()).await;
    let ticket = first.ticket(Rights::Admin).unwrap();
    let join = async |id| -> Node { builder(id).join(ticket.clone()).start().await.unwrap() };
    let (second, third) = (join(2).await, join(3).await);
    status_until(&first, |status| voters_everywhere(status, &[1, 2, 3])).await;
    third.shutdown().await;
    let mut nodes = vec![join(4).await];
    status_until(&first, |status| meta_voters(status) == [1, 2, 4]).await;

    nodes.extend([join(5).await, join(6).await]);
    for (id, old) in [(1, first), (2, second)] {
        status_until(&nodes[0], |status| {
            status.groups.iter().all(|it| !it.metrics.voters.contains(&NodeId::new(3)))
        })
        .await;
        let remove = ControlRequest::RemoveNode { node: NodeId::new(id) };
        nodes[0].client().control(remove).await.unwrap();
        runtime::timeout(PATIENCE, old.removed()).await.unwrap();
        old.shutdown().await;
    }
    nodes.push(builder(3).start().await.unwrap());
    status_until(&nodes[0], |status| meta_voters(status) == [3, 4, 5, 6]).await;
    stop(nodes).await;
}
