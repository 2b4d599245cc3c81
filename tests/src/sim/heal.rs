//! The end of all faults: everything is repaired, and the cluster must serve again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use aspen_core::request::growth::SetGrowth;
use aspen_core::request::replication::GetReplication;
use aspen_core::runtime::sim::{Skew, buggify_nowhere, sleep};
use aspen_core::{
    ControlRequest, ControlResponse, GroupId, GroupMetrics, LogIndex, NodeId, ResizePhase,
    ResizeRequest, ResizeStatus, runtime,
};
use aspen_raft::Group;

use super::cluster::{Crash, SimCluster};
use super::machine::Running;
use super::nemesis::{is_last_voter, is_only_replica, is_unknown_node};
use super::trace;
use super::world::World;
use crate::check::Violation;

/// How long a repaired cluster may take until every node serves.
const HEAL_PATIENCE: Duration = Duration::from_secs(120);

/// How long the members may take to become what operators wish.
const MEMBERS_PATIENCE: Duration = Duration::from_secs(120);

/// How long a change of the number of shards may take to finish or to cancel itself.
const RESIZE_PATIENCE: Duration = Duration::from_secs(120);

/// The promise that this page checks.
const LIVENESS: &str = "a repaired cluster serves again";

/// Repairs everything and waits until every node follows one leader and has applied the same.
pub(crate) async fn heal(world: &World) -> Result<(), Violation> {
    repair(world);
    let mut revived = Revived::default();
    restore_members(world, &mut revived).await?;
    finish_resize(world, &mut revived).await?;
    learn_replication(world, &mut revived).await?;
    let converged = world.cluster.wait_for(HEAL_PATIENCE, |cluster| {
        revived.look(cluster);
        has_converged(cluster)
    });
    let converged = converged.await;
    trace::note("phase", format!("healed: {converged}"));
    match converged {
        true => Ok(()),
        false => Err(Violation::new(LIVENESS, world.cluster.describe())),
    }
}

pub(super) fn repair(world: &World) {
    trace::note("phase", "repair");
    buggify_nowhere();
    world.cluster.network.heal();
    for machine in world.cluster.living() {
        machine.set_clock(Skew::default());
        world.disks.recover(machine.cell);
        machine.resume();
        machine.platter.set_faults(|faults| *faults = Default::default());
        machine.states.lock().set_power_failure(None);
        machine.states.lock().set_sync_failure(None);
        let ails = machine.boot_failure().is_some()
            || machine.is_stricken()
            || machine.has_stopped_group();
        if machine.running() == Running::Up && ails {
            world.cluster.crash(machine.node, Crash::Killed);
        }
        world.cluster.restart(machine.node);
    }
}

/// Nodes that an operator has started again because a replica of theirs had stopped. What a fault
/// did may show only after it has ended; a replica that stops once more has no excuse.
#[derive(Default)]
struct Revived(BTreeSet<NodeId>);

impl Revived {
    fn look(&mut self, cluster: &SimCluster) {
        for machine in cluster.living() {
            let has_stopped = machine.running() == Running::Up && machine.has_stopped_group();
            if has_stopped && self.0.insert(machine.node) {
                cluster.crash(machine.node, Crash::Killed);
                cluster.restart(machine.node);
            }
        }
    }
}

/// Finishes what operators began: removed nodes go, and all others vote and may hold shards.
async fn restore_members(world: &World, revived: &mut Revived) -> Result<(), Violation> {
    let _alone = world.membership.lock().await;
    // A running node cannot be removed while a lost one is needed for a majority.
    remove_unregistered(world, revived).await?;
    let mut departing = world.departing();
    departing.sort_by_key(|node| world.cluster.machine(*node).is_some_and(|it| !it.is_lost()));
    for node in departing {
        insist(world, ControlRequest::RemoveNode { node }, revived).await?;
        world.retire(node);
    }
    let here = || world.cluster.living().iter().all(|it| it.composed().is_some());
    if !world.cluster.wait_for(MEMBERS_PATIENCE, |_| here()).await {
        return Err(Violation::new(LIVENESS, world.cluster.describe()));
    }
    remove_unregistered(world, revived).await?;
    for node in world.drained() {
        insist(world, ControlRequest::DrainNode { node, drain: false }, revived).await?;
    }
    insist(world, ControlRequest::ChangeMembership { voters: living(world) }, revived).await?;
    // A join that was in flight when its node was lost may have been committed meanwhile.
    remove_unregistered(world, revived).await
}

async fn remove_unregistered(world: &World, revived: &mut Revived) -> Result<(), Violation> {
    let unregistered = world.unregistered.lock().clone();
    for node in unregistered {
        insist(world, ControlRequest::RemoveNode { node }, revived).await?;
    }
    Ok(())
}

/// Resumes a resize and waits for its end. One that stays stuck fails the run.
async fn finish_resize(world: &World, revived: &mut Revived) -> Result<(), Violation> {
    let begun = runtime::now();
    loop {
        revived.look(&world.cluster);
        let passed = runtime::now().saturating_duration_since(begun);
        let may_grow = world.cluster.setup.is_lifecycle()
            && world
                .operator()
                .request(&SetGrowth { policy: None })
                .await
                .is_err_and(|error| !error.is_not_enabled());
        let status = world.operator().control(ControlRequest::Resize(ResizeRequest::Status)).await;
        let request = match &status {
            Ok(ControlResponse::Resize(status))
                if !may_grow && !is_under_way(status.as_deref()) =>
            {
                return Ok(());
            }
            _ if passed > RESIZE_PATIENCE => {
                let detail = format!("resize: {status:?}\n{}", world.cluster.describe());
                return Err(Violation::new(LIVENESS, detail));
            }
            _ => ResizeRequest::Resume,
        };
        trace::note("operator", format!("{request:?}: {status:?}"));
        // It is asked for again.
        let _ = world.operator().control(ControlRequest::Resize(request)).await;
        sleep(Duration::from_millis(500)).await;
    }
}

/// Asks which replication factor is in force: a change whose response was lost may have been made.
async fn learn_replication(world: &World, revived: &mut Revived) -> Result<(), Violation> {
    let deadline = runtime::now() + MEMBERS_PATIENCE;
    loop {
        revived.look(&world.cluster);
        match world.operator().request(&GetReplication).await {
            Ok(status) => {
                *world.cluster.replication.lock() = status.factor;
                return Ok(());
            }
            Err(error) if runtime::now() >= deadline => {
                let detail = format!("replication: {error}\n{}", world.cluster.describe());
                return Err(Violation::new(LIVENESS, detail));
            }
            Err(_) => sleep(Duration::from_millis(500)).await,
        }
    }
}

fn is_under_way(status: Option<&ResizeStatus>) -> bool {
    let is_over = |phase| matches!(phase, ResizePhase::Done | ResizePhase::Cancelled);
    status.is_some_and(|status| !is_over(status.phase))
}

fn living(world: &World) -> BTreeSet<NodeId> {
    world.cluster.living().iter().map(|machine| machine.node).collect()
}

/// Moves the replicas off a node. What fails is asked for again after the next refusal.
async fn drain(world: &World, node: NodeId) {
    let departing = world.departing();
    let others = world.drained().into_iter().filter(|other| !departing.contains(other));
    let undrain = others.map(|node| ControlRequest::DrainNode { node, drain: false });
    let resume = ControlRequest::Resize(ResizeRequest::Resume);
    for request in undrain.chain([resume, ControlRequest::DrainNode { node, drain: true }]) {
        let _ = world.operator().control(request).await;
    }
}

/// Asks until it is done.
async fn insist(
    world: &World,
    request: ControlRequest,
    revived: &mut Revived,
) -> Result<(), Violation> {
    let deadline = runtime::now() + MEMBERS_PATIENCE;
    loop {
        revived.look(&world.cluster);
        let error = match world.operator().control(request.clone()).await {
            Ok(_) => return Ok(()),
            Err(error) => error,
        };
        trace::note("operator", format!("{request:?}: {error}"));
        // It was removed, by this or before.
        if is_unknown_node(&error) && !matches!(request, ControlRequest::ChangeMembership { .. }) {
            return Ok(());
        }
        if is_last_voter(&error) || is_only_replica(&error) {
            // An operator makes those that stay voters first; asked again when that fails.
            let (mut voters, departing) = (living(world), world.departing());
            voters.retain(|node| !departing.contains(node));
            let _ = world.operator().control(ControlRequest::ChangeMembership { voters }).await;
        }
        if let ControlRequest::RemoveNode { node } = request
            && is_only_replica(&error)
        {
            drain(world, node).await;
        }
        if runtime::now() >= deadline {
            let detail = format!("{request:?}: {error}\n{}", world.cluster.describe());
            return Err(Violation::new(LIVENESS, detail));
        }
        sleep(Duration::from_millis(500)).await;
    }
}

/// Whether in every group those that are to hold it, all living nodes in the meta group and as many
/// as wished in a shard's, vote, follow one leader and have applied the same, and no other holds
/// it.
pub(crate) fn has_converged(cluster: &SimCluster) -> bool {
    let living: BTreeSet<NodeId> = cluster.living().iter().map(|machine| machine.node).collect();
    let replicas = living.len().min(usize::from(*cluster.replication.lock()));
    cluster.groups().all(|group| {
        let Some(nodes) = cluster.wanted(group) else { return false };
        if !nodes.is_subset(&living) || (group != GroupId::META && nodes.len() != replicas) {
            return false;
        }
        let group = &group;
        let by_node: BTreeMap<NodeId, GroupMetrics> =
            cluster.metrics(*group).into_iter().map(|metrics| (metrics.node, metrics)).collect();
        let leader = by_node.values().find_map(|metrics| metrics.leader);
        let applied: BTreeSet<Option<LogIndex>> =
            by_node.values().map(|metrics| metrics.applied).collect();
        let agrees = |metrics: &GroupMetrics| {
            let voters: BTreeSet<NodeId> = metrics.voters.iter().copied().collect();
            metrics.leader == leader && voters == nodes
        };
        let is_through = |replica: &Arc<Group>| !replica.is_changing_voters();
        leader.is_some()
            && cluster.replicas(*group).iter().all(|(_, replica)| is_through(replica))
            && by_node.len() == if *group == GroupId::ETCD { living.len() } else { nodes.len() }
            && applied.len() == 1
            && by_node.values().all(agrees)
    })
}
