//! Waiting until a change of a group's members is committed.
//!
//! A replica's metrics show the members of its own log. A replica that lags shows former members,
//! one that has just been added shows none, and the newest members may not be committed yet. An
//! operator who trusts them and switches a removed node off may take the majority away from the
//! group. So the metrics count only after the replica has caught up with its leader, and once the
//! members that they show are committed.

use std::time::Duration;

use aspen_core::GroupMetrics;
use aspen_core::runtime::{self, Elapsed};
use aspen_raft::Group;
use aspen_sharding::ShardPlacement;

use crate::base::core::Core;
use crate::base::peers::remote::leader_metrics;

/// How long to wait before a leader that could not be asked is asked again.
const ASK_AGAIN: Duration = Duration::from_millis(100);

/// Waits until the members of a group are as the caller expects, and committed.
///
/// # Errors
/// When they are not within `timeout`.
pub(crate) async fn wait_for_members(
    group: &Group,
    timeout: Duration,
    reached: impl Fn(&GroupMetrics) -> bool,
) -> Result<(), Elapsed> {
    runtime::timeout(timeout, wait(group, timeout, reached)).await?
}

async fn wait(
    group: &Group,
    timeout: Duration,
    reached: impl Fn(&GroupMetrics) -> bool,
) -> Result<(), Elapsed> {
    loop {
        catch_up(group).await;
        let seen = group.wait_metrics(timeout, &reached).await?;
        group.wait_metrics(timeout, |now| now.committed >= seen.last_log).await?;
        // A new leader's log may have replaced those members meanwhile.
        if reached(&group.metrics()) && !group.is_changing_voters() {
            return Ok(());
        }
        runtime::sleep(ASK_AGAIN).await;
    }
}

/// The same for a shard's group, by the metrics of its leader: this node may hold no replica of it.
///
/// # Errors
/// When they are not within `timeout`.
pub(crate) async fn wait_for_shard_members(
    core: &Core,
    placement: &ShardPlacement,
    timeout: Duration,
    reached: impl Fn(&GroupMetrics) -> bool,
) -> Result<(), Elapsed> {
    // A resize that ends or begins again drops groups.
    let is_dropped = || core.registry().moved(placement.group).is_some();
    let waiting = async {
        while !is_dropped() && !leader_metrics(core, placement).await.is_some_and(|it| reached(&it))
        {
            runtime::sleep(ASK_AGAIN).await;
        }
    };
    runtime::timeout(timeout, waiting).await
}

/// Waits until this replica has applied what was committed when this was called.
async fn catch_up(group: &Group) {
    while group.read_revision().await.is_err() {
        runtime::sleep(ASK_AGAIN).await;
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::collections::BTreeMap;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::sync::{Arc, Weak};

    use super::*;
    use aspen_core::{
        ClusterController, EndpointKey, GroupId, Lane, NodeId, NodeRecord, PeerHandler,
        PeerRequest, Transport, TransportError,
    };
    use aspen_raft::{RaftHost, RaftOptions};
    use aspen_storage::{MemoryDisk, MemoryLogStore, MemoryStateMachine};
    use async_trait::async_trait;
    use bytes::Bytes;
    use parking_lot::Mutex;

    /// A connection between two nodes that can be cut.
    #[derive(Default)]
    struct Wire {
        ends: Mutex<BTreeMap<NodeId, Weak<RaftHost>>>,
        cut: AtomicBool,
    }

    /// The end of a wire that one node holds.
    struct WireEnd(NodeId, Arc<Wire>);

    #[async_trait]
    impl Transport for WireEnd {
        async fn call(
            &self,
            target: NodeId,
            _: Lane,
            request: PeerRequest,
            _: Duration,
        ) -> Result<Bytes, TransportError> {
            let Self(from, wire) = self;
            let other = wire.ends.lock().get(&target).and_then(Weak::upgrade);
            match other.filter(|_| !wire.cut.load(Ordering::SeqCst)) {
                Some(host) => {
                    let answer = host.handle(*from, request).await;
                    answer.map_err(|rejection| TransportError::Rejected { node: target, rejection })
                }
                None => {
                    let detail = "cut off".to_owned();
                    Err(TransportError::Unreachable { node: target, detail })
                }
            }
        }
    }

    async fn start(id: u64, wire: &Arc<Wire>, directory: &std::path::Path) -> Arc<RaftHost> {
        let node = NodeId::new(id);
        let end = Arc::new(WireEnd(node, wire.clone()));
        let host = RaftHost::new(node, end, RaftOptions::default());
        wire.ends.lock().insert(node, Arc::downgrade(&host));
        let log = MemoryLogStore::new().group(GroupId::META);
        let state = MemoryStateMachine::open(&MemoryDisk::new(GroupId::META, directory));
        host.open_group(GroupId::META, log, state).await.unwrap();
        host
    }

    fn record(id: u64) -> NodeRecord {
        let endpoint = EndpointKey::new([id as u8; 32]);
        NodeRecord { id: NodeId::new(id), endpoint, addresses: Vec::new() }
    }

    /// The log of a node that is cut off does not name a node that has joined meanwhile. It must
    /// not confirm the removal of that node: an operator who switches it off may take the majority
    /// away from the group (found in simulation by seed 10020).
    #[tokio::test(start_paused = true)]
    async fn a_replica_that_cannot_ask_its_leader_is_not_believed() {
        let (wire, directory) = (Arc::default(), tempfile::tempdir().unwrap());
        let first = start(1, &wire, directory.path()).await;
        let second = start(2, &wire, directory.path()).await;
        first.init(GroupId::META, vec![record(1), record(2)]).await.unwrap();
        let (group, patience) = (second.group(GroupId::META).unwrap(), Duration::from_secs(30));
        let gone = |metrics: &GroupMetrics| !metrics.voters.contains(&NodeId::new(3));
        let both = |metrics: &GroupMetrics| metrics.voters.len() == 2;
        wait_for_members(&group, patience, both).await.unwrap();
        wait_for_members(&group, patience, gone).await.unwrap();

        wire.cut.store(true, Ordering::SeqCst);
        wait_for_members(&group, patience, gone).await.unwrap_err();
        first.shutdown().await;
        second.shutdown().await;
    }
}
