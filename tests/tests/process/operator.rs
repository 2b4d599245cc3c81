//! Operator requests during faults, which may fail because leaders change.

use aspen_core::{ControlRequest, GroupId, NodeId};
use aspen_tests::ProcessCluster;

const DATA: GroupId = GroupId::from_raw(1);

/// Asks for a transfer of the data's leadership.
pub(crate) async fn transfer(cluster: &ProcessCluster, to: u64) {
    let to = NodeId::new(to);
    ask(cluster, ControlRequest::TransferLeader { group: DATA, to }).await;
}

/// Asks the leader of the data to write a snapshot and to purge its log.
pub(crate) async fn snapshot(cluster: &ProcessCluster) {
    ask(cluster, ControlRequest::TriggerSnapshot { group: DATA }).await;
}

pub(crate) async fn ask(cluster: &ProcessCluster, request: ControlRequest) {
    let client = cluster.client().await;
    if let Err(error) = client.control(request).await {
        eprintln!("the operator is refused: {error}");
    }
    client.close().await;
}
