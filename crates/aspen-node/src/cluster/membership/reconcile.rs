//! Reconciliation of the groups that this node leads with their desired members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_core::{ClusterController, Consistency, ControlError, GroupId, NodeId};
use aspen_raft::Group;
use aspen_sharding::placement::{MembershipStep, MembershipView};
use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::sync::Notify;

use super::idle_period::IdlePeriod;
use super::leadership::PreferredLeader;
use crate::base::core::Core;
use crate::base::peers::remote::members_of;
use crate::base::registry::{GroupEra, Registry};
use crate::cluster::placement::{PlacementState, lost_meta_voters};

/// How often to compare. A new node waits about this long for each of its steps.
const COMPARE_EVERY: Duration = Duration::from_millis(200);

/// How often to check an idle group while the desired state stays the same: its members are the
/// desired ones, or another node leads it. Longer costs idle groups less; shorter detects sooner
/// that a member does not answer.
const COMPARE_WHEN_IDLE: Duration = Duration::from_secs(1);

/// How long a step may take before others get their turn. It may still succeed afterwards; the next
/// comparison sees that.
const STEP_TIMEOUT: Duration = Duration::from_secs(20);

/// How long a node whose step failed waits for its next.
const RETRY_AFTER: Duration = Duration::from_secs(3);

/// Compares and acts, in every group of this node, until it is dropped. Groups come and go, and a
/// step of one does not delay the others.
pub(crate) async fn reconcile_all(core: Arc<Core>, placement: Arc<PlacementState>) {
    // Shared by all groups: a timer for each would wake the process hundreds of times a second.
    let wake_ups = WakeUps::default();
    let (mut running, mut known) = (FuturesUnordered::new(), BTreeSet::new());
    let mut idle = IdlePeriod::default();
    loop {
        for group in core.host.groups() {
            if known.insert(group.id()) {
                let (core, placement, wake_ups) = (&core, &placement, &wake_ups);
                running.push(async move {
                    reconcile(core, placement, &group, wake_ups).await;
                    group.id()
                });
            }
        }
        let tick = runtime::sleep(COMPARE_EVERY);
        tokio::select! {
            biased;
            Some(closed) = running.next() => drop(known.remove(&closed)),
            () = tick => {
                wake_ups.active.notify_waiters();
                let registry = core.registry();
                if !idle.lasts(&registry) {
                    wake_ups.idle.notify_waiters();
                    idle = IdlePeriod::begin(&registry, COMPARE_WHEN_IDLE);
                }
            }
        }
    }
}

/// Wake-ups for the groups: frequent ones while a group changes, rare ones while it is idle.
#[derive(Default)]
struct WakeUps {
    active: Notify,
    idle: Notify,
}

/// Compares and acts until the group is closed.
async fn reconcile(
    core: &Core,
    placement: &PlacementState,
    group: &Arc<Group>,
    wake_ups: &WakeUps,
) {
    let (mut failed, mut preferred_leader) = (BTreeMap::new(), PreferredLeader::default());
    let mut wake_up = &wake_ups.active;
    while core.host.group(group.id()).is_some_and(|open| Arc::ptr_eq(&open, group)) {
        wake_up.notified().await;
        wake_up = &wake_ups.active;
        failed.retain(|_, until: &mut Instant| *until > runtime::now());
        if group.leader() != Some(core.node) {
            preferred_leader = PreferredLeader::default();
            wake_up = &wake_ups.idle;
            continue;
        }
        match next_step(core, placement, group, &failed).await {
            Some(step) => take(core, group, step, &mut failed).await,
            None => {
                preferred_leader.follow(core, group).await;
                if core.registry().desired_members(group.id()).is_met(&group.metrics()) {
                    wake_up = &wake_ups.idle;
                }
            }
        }
    }
}

async fn take(
    core: &Core,
    group: &Group,
    step: MembershipStep,
    failed: &mut BTreeMap<NodeId, Instant>,
) {
    let subject = step.subject();
    tracing::info!(group = %group.id(), ?step, "membership step");
    let outcome = runtime::timeout(STEP_TIMEOUT, run(core, group, step)).await;
    let failure = match outcome {
        Ok(Ok(())) => return,
        Ok(Err(error)) => error.to_string(),
        Err(elapsed) => elapsed.to_string(),
    };
    tracing::warn!(group = %group.id(), node = %subject, failure, "membership step failed");
    failed.insert(subject, runtime::now() + RETRY_AFTER);
}

/// Decides on this node's own copies first, which costs nothing. Only when there is a step to take
/// is the registry read linearizably, so that no newer desired state is missed.
async fn next_step(
    core: &Core,
    placement: &PlacementState,
    group: &Group,
    failed: &BTreeMap<NodeId, Instant>,
) -> Option<MembershipStep> {
    let avoid: BTreeSet<NodeId> = failed.keys().copied().collect();
    if core.registry().era_of(group.id()) == GroupEra::Forgotten {
        return None;
    }
    decide(core, placement, group, &avoid, &core.registry()).await?;
    // Only a majority of the meta group knows the newest desired state; a node that is cut off from
    // it leaves the members as they are.
    let registry = Registry::load(&core.meta(), Consistency::Linearizable).await;
    let registry = registry.inspect_err(|error| tracing::debug!(%error, "no registry")).ok()?;
    decide(core, placement, group, &avoid, &registry).await
}

async fn decide(
    core: &Core,
    placement: &PlacementState,
    group: &Group,
    avoid: &BTreeSet<NodeId>,
    registry: &Registry,
) -> Option<MembershipStep> {
    let metrics = group.metrics();
    let heard = group.heard();
    let answers = |node: &NodeId| {
        // A node that does not vote may not be a member yet.
        core.links.peer_online(*node) && (heard.contains(node) || !metrics.voters.contains(node))
    };
    // A removed node votes until it is taken out.
    let nodes = registry.nodes.keys().chain(&metrics.voters).copied();
    let online = nodes.filter(|node| *node == core.node || answers(node)).collect();
    let (mut avoid, mut desired) = (avoid.clone(), registry.desired_members(group.id()));
    if group.id() == GroupId::META {
        let patience = placement.settings.replace_after;
        let lost = placement.downtime.lock().down_for(patience, runtime::now());
        desired.voters = &desired.voters - &lost_meta_voters(registry, &metrics.voters, lost);
        avoid.extend(removed_elsewhere(core, registry, &metrics.voters).await);
        avoid.extend(removed_elsewhere(core, registry, &metrics.learners).await);
    }
    if group.is_disputed() {
        // Only removed nodes leave, because any other may hold the only correct replica.
        avoid.extend(registry.nodes.keys());
    }
    let view = MembershipView {
        nodes: &registry.nodes,
        removed: &registry.removed.keys().copied().collect(),
        desired: &desired,
        metrics: &metrics,
        online: &online,
        avoid: &avoid,
    };
    view.next_step()
}

/// Removed nodes that are still in other groups. They leave the meta group last: one that leads
/// another group must read here that it is to hand over.
///
/// This node itself is not among them. When it leads the meta group and was removed, it hands over
/// at once: its replica of a group that it has left stays as it was for ever, and would name
/// members that are gone.
pub(crate) async fn removed_elsewhere(
    core: &Core,
    registry: &Registry,
    members: &[NodeId],
) -> Vec<NodeId> {
    let gone: Vec<NodeId> = removed_of(members.iter().copied(), core.node, registry);
    if gone.is_empty() {
        return gone;
    }
    let mut elsewhere = Vec::new();
    for placement in registry.placements() {
        let era = registry.era_of(placement.group);
        match members_of(core, placement).await {
            // Earlier shards change no more, and new ones may be given up.
            _ if era == GroupEra::Past => {}
            None if era == GroupEra::Next => {}
            Some(members) => elsewhere.extend(removed_of(members.into_iter(), core.node, registry)),
            // Without an answer, they may still be members.
            None => elsewhere.extend(&gone),
        }
    }
    elsewhere
}

fn removed_of(
    members: impl Iterator<Item = NodeId>,
    own: NodeId,
    registry: &Registry,
) -> Vec<NodeId> {
    members.filter(|node| *node != own && registry.removed.contains_key(node)).collect()
}

async fn run(core: &Core, group: &Group, step: MembershipStep) -> Result<(), ControlError> {
    let id = group.id();
    match step {
        MembershipStep::HandOver(to) => core.host.transfer_leader(id, to).await,
        MembershipStep::Remove(node) => core.host.remove_node(id, node).await,
        MembershipStep::AddLearner(record) => core.host.add_learner(id, record).await,
        MembershipStep::SetVoters { voters, .. } => core.host.change_membership(id, voters).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aspen_core::{EndpointKey, NodeRecord};

    /// A removed node that leads the meta group may have left a data group before. Its replica of
    /// that group stays as it was, with the node among the members. The node must not trust it and
    /// wait until it has left there before it hands the meta group over: it would lead for ever,
    /// and no change of members would be made (found in simulation by seeds 30289 and 40103).
    #[test]
    fn a_removed_node_does_not_wait_for_itself() {
        let id = NodeId::new;
        let record = |node: u64| NodeRecord {
            id: id(node),
            endpoint: EndpointKey::new([node as u8; 32]),
            addresses: Vec::new(),
        };
        let removed = [1, 3].map(|node| (id(node), record(node))).into();
        let registry = Registry { removed, ..Registry::default() };
        let members = || [1, 2, 3].map(id).into_iter();
        assert_eq!(removed_of(members(), id(1), &registry), [id(3)]);
        assert_eq!(removed_of(members(), id(2), &registry), [id(1), id(3)]);
    }
}
