//! Resizes that meet changes of members, another coordinator, or a limit.

use std::collections::BTreeSet;
use std::time::Duration;

use aspen_client::Client;
use aspen_core::{
    ControlRequest, GroupId, KeyValueStore, LEASE_KEYS_MAX, Leases, NodeId, Operation, ResizePhase,
    ResizeRequest, Value, WriteCommand, runtime,
};

use crate::cluster::{PATIENCE, Running};
use crate::resizing::{resize, wait_for};
use crate::sharding::{key, machines, start, stop};

/// Writes enough for a copy at 1 MB/s to take seconds, and pauses such a copy.
async fn pause_while_copying(client: &Client, shards: u16) {
    for number in 0..12 {
        client.set(key(number), Value::new(vec![0; 500_000]).unwrap()).await.unwrap();
    }
    resize(client, ResizeRequest::Start { shards, mb_per_s: Some(1) }).await;
    wait_for(client, |phase| phase == ResizePhase::Copying).await;
    resize(client, ResizeRequest::Pause).await;
}

async fn finish(client: &Client, shards: u16) {
    resize(client, ResizeRequest::Start { shards, mb_per_s: Some(0) }).await;
    // It may have finished already.
    let _ = client.control(ControlRequest::Resize(ResizeRequest::Resume)).await;
    wait_for(client, |phase| phase == ResizePhase::Done).await;
}

async fn make_coordinator(node: &Running) {
    let (group, to) = (GroupId::META, node.node.id());
    let leads = || node.node.groups().iter().any(|it| it.id() == group && it.leader() == Some(to));
    let transferring = async {
        while !leads() {
            let _ = node.node.client().control(ControlRequest::TransferLeader { group, to }).await;
            runtime::sleep(Duration::from_millis(50)).await;
        }
    };
    runtime::timeout(PATIENCE, transferring).await.unwrap();
}

#[cfg_attr(not(madsim), tokio::test(flavor = "multi_thread"))]
#[cfg_attr(madsim, madsim::test)]
async fn replacing_nodes_covers_the_shards_under_construction() {
    let dir = tempfile::tempdir().unwrap();
    let machines = machines::<5>(&dir);
    let mut running = start(&machines[..3], 1).await;
    let client = running[0].node.client();
    pause_while_copying(&client, 2).await;
    for machine in &machines[3..] {
        running.push(machine.join(&running[0]).await);
        let removed = running.remove(1);
        client.control(ControlRequest::RemoveNode { node: removed.node.id() }).await.unwrap();
        removed.stop().await;
    }
    let next = running[0].node.groups().into_iter().filter(|it| it.id().generation() > 0);
    let voters = next.map(|group| group.metrics().voters.into_iter().collect());
    let expected = BTreeSet::from([1, 4, 5].map(NodeId::new));
    assert_eq!(voters.collect::<Vec<BTreeSet<_>>>(), [expected.clone(), expected]);
    finish(&client, 2).await;
    running.remove(0).stop().await;
    running[0].status_until(|status| status.groups.len() >= 3).await;
    assert!(running[0].node.client().get(key(11)).await.unwrap().is_some());
    stop(running).await;
}

/// The first node's own client knows the shards from before the resize that the second one made.
#[cfg_attr(not(madsim), tokio::test(flavor = "multi_thread"))]
#[cfg_attr(madsim, madsim::test)]
async fn a_successor_takes_the_old_shards_from_the_registry() {
    let dir = tempfile::tempdir().unwrap();
    let running = start(&machines::<3>(&dir), 1).await;
    running[0].node.client().sharded().await.unwrap();
    let client = running[2].node.client();
    make_coordinator(&running[1]).await;
    finish(&client, 2).await;
    pause_while_copying(&client, 3).await;
    make_coordinator(&running[0]).await;
    finish(&client, 3).await;
    assert!(client.get(key(11)).await.unwrap().is_some());
    stop(running).await;
}

#[cfg_attr(not(madsim), tokio::test(flavor = "multi_thread"))]
#[cfg_attr(madsim, madsim::test)]
async fn a_resize_that_exceeds_a_limit_cancels_itself_with_the_reason() {
    let dir = tempfile::tempdir().unwrap();
    let running = start(&machines::<1>(&dir), 2).await;
    let client = running[0].node.client();
    let lease = Some(client.grant(None, 3_600_000).await.unwrap().lease);
    let put = |number| Operation::Put { key: key(number), value: Value::default(), lease };
    for first in (0..=LEASE_KEYS_MAX as u32).step_by(2_000) {
        let operations = (first..first + 2_000).map(put).collect();
        client.write(WriteCommand::Batch { operations }).await.unwrap();
    }
    resize(&client, ResizeRequest::Start { shards: 1, mb_per_s: None }).await;
    wait_for(&client, |phase| phase == ResizePhase::Cancelled).await;
    let reason = resize(&client, ResizeRequest::Status).await.problem.unwrap();
    assert!(reason.contains(&LEASE_KEYS_MAX.to_string()), "{reason}");
    client.set(key(0), Value::default()).await.unwrap();
    stop(running).await;
}
