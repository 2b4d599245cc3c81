//! Transfer of leadership to the shards' preferred leaders.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_core::{ClusterController, GroupMetrics, NodeId, ResizePhase};
use aspen_raft::Group;
use aspen_sharding::Topology;
use aspen_sharding::placement::optimal_leaders;

use crate::base::core::Core;

/// How long the preferred leader must have been ready before it gets the leadership. Longer causes
/// fewer transfers while nodes come and go; shorter balances the load sooner.
const READY_FOR: Duration = Duration::from_secs(5);

/// How long to wait after a transfer that failed.
const TRY_AGAIN_AFTER: Duration = Duration::from_secs(30);

/// How many entries the preferred leader may lack. A transfer waits for them, and writes wait
/// meanwhile.
const LAG_ENTRIES_MAX: u64 = 16;

/// The preferred leader of a group that this node leads, and since when it is ready.
#[derive(Default)]
pub(super) struct PreferredLeader {
    ready: Option<(NodeId, Instant)>,
    not_before: Option<Instant>,
}

impl PreferredLeader {
    /// Hands the leadership over when the preferred leader has been ready for a while.
    pub(super) async fn follow(&mut self, core: &Core, group: &Group) {
        let now = runtime::now();
        let preferred =
            preferred(core, group).filter(|_| self.not_before.is_none_or(|at| now > at));
        self.ready = match (preferred, self.ready) {
            (Some(node), Some((before, since))) if node == before => Some((node, since)),
            (Some(node), _) => Some((node, now)),
            (None, _) => None,
        };
        if let Some((node, since)) = self.ready
            && (now.saturating_duration_since(since) >= READY_FOR
                || being_filled(core, group).is_some())
        {
            self.hand_over(core, group, node).await;
        }
    }

    async fn hand_over(&mut self, core: &Core, group: &Group, to: NodeId) {
        self.ready = None;
        // It may be the node that gave up the leadership, and still be sick.
        if !group.would_lead_as_well(to).await {
            return;
        }
        match core.host.transfer_leader(group.id(), to).await {
            Ok(()) => tracing::info!(group = %group.id(), %to, "leadership is spread"),
            Err(error) => {
                tracing::info!(group = %group.id(), %to, %error, "leadership stays");
                self.not_before = Some(runtime::now() + TRY_AGAIN_AFTER);
            }
        }
    }
}

/// The node that should lead the group in place of this one, when it is ready to.
fn preferred(core: &Core, group: &Group) -> Option<NodeId> {
    // Removed, and out of touch with the registry: this node would never take itself out.
    if !core.is_member() && !core.meta().hears_leader() {
        let metrics = group.metrics();
        let mut others = metrics.voters.iter().copied().filter(|node| *node != core.node);
        return others.find(|node| core.links.peer_online(*node) && is_ready(&metrics, *node));
    }
    let topology = being_filled(core, group).or_else(|| core.topology())?;
    let placement = topology.shards().iter().find(|placement| placement.group == group.id())?;
    let node = *optimal_leaders(&topology).get(&placement.shard)?;
    let ready = node != core.node && core.links.peer_online(node);
    (ready && is_ready(&group.metrics(), node)).then_some(node)
}

/// Returns the topology of a group that a resize is filling. No client notices a transfer there.
fn being_filled(core: &Core, group: &Group) -> Option<Arc<Topology>> {
    let registry = core.registry();
    let (resize, next) = registry.resize.as_ref().zip(registry.next_topology.as_ref())?;
    let is_next = next.shards().iter().any(|placement| placement.group == group.id());
    (is_next && resize.phase != ResizePhase::Switching).then(|| next.clone())
}

fn is_ready(metrics: &GroupMetrics, node: NodeId) -> bool {
    let progress = metrics.replication.get(&node);
    metrics.voters.contains(&node)
        && progress.is_some_and(|it| it.matched.is_some() && it.lag_entries <= LAG_ENTRIES_MAX)
}
