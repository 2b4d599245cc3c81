//! Control requests: status, tickets, membership and placement.
//!
//! The leader of the meta group writes changes of the nodes and voters to the registry, as desired
//! state. Each group's leader then works towards it, and the request waits until all groups have
//! converged.

mod placement_requests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use aspen_core::{
    Caller, ClusterController, ControlError, ControlRequest, ControlResponse, GroupId,
    GroupMetrics, NodeId, NotLeader, Operation, ReadError, Rights, ShardMap, WriteError,
    WriteFailure, runtime,
};

use aspen_sharding::ShardPlacement;
use aspen_sharding::placement::{DesiredMembers, MoveRequest, ReplicationFactor};

use super::wait_for_members::{wait_for_members, wait_for_shard_members};
use super::{connect_peer, node_reports, status};
use crate::core::Core;
use crate::placement::leaders;
use crate::placement::placement_name;
use crate::registry::{self, ChangeError, Registry};
use crate::resize;

/// How long a change of membership may take: mostly the time to copy a group's data to a new node.
/// Longer suits larger data; the request stays in force either way.
const MEMBERSHIP_TIMEOUT: Duration = Duration::from_secs(55);

/// How often to check whether the topology has changed as requested.
const CHECK_EVERY: Duration = Duration::from_millis(50);

type Outcome = Result<ControlResponse, ControlError>;

/// Answers one request; the caller's rights were checked.
pub(crate) async fn run(core: &Core, caller: Caller, request: ControlRequest) -> Outcome {
    let outcome = match request {
        ControlRequest::Status => {
            Ok(ControlResponse::Status(Box::new(status::status(core, caller).await)))
        }
        ControlRequest::Metrics { group } => {
            let metrics = core.host.metrics(group).await?;
            Ok(ControlResponse::Metrics(Box::new(metrics)))
        }
        ControlRequest::Ticket { rights, ttl_ms } => {
            limit_grant(caller, rights, ttl_ms).and_then(|grant| ticket(core, grant))
        }
        ControlRequest::Init { group, members } => done(core.host.init(group, members).await),
        ControlRequest::AddLearner { node } => add_learner(core, node).await,
        ControlRequest::ChangeMembership { voters } => change_membership(core, voters).await,
        ControlRequest::RemoveNode { node } => remove_node(core, node).await,
        ControlRequest::TransferLeader { group, to } => {
            done(core.host.transfer_leader(group, to).await)
        }
        ControlRequest::MoveShard { shard, from, to } => {
            placement_requests::move_shard(core, shard, MoveRequest { from, to }).await
        }
        ControlRequest::BalanceShards => placement_requests::balance(core).await,
        ControlRequest::DrainNode { node, drain } => {
            placement_requests::drain(core, node, drain).await
        }
        ControlRequest::NodeReports => {
            Ok(ControlResponse::NodeReports(node_reports::collect(core, caller).await))
        }
        ControlRequest::ConnectPeer { peer } => {
            done(connect_peer::connect(core, caller, peer).await)
        }
        ControlRequest::Resize(request) => resize::answer(core, request).await,
        ControlRequest::ShardEras => {
            Ok(ControlResponse::ShardEras(core.current_registry().await.eras()))
        }
        ControlRequest::TriggerSnapshot { group } => done(core.host.trigger_snapshot(group).await),
        ControlRequest::Shards => match core.topology() {
            Some(topology) => Ok(ControlResponse::Shards(Box::new(ShardMap::from(&*topology)))),
            None => Err(ControlError::Unavailable("the shards are not known here yet".to_owned())),
        },
    };
    outcome.map_err(|error| match error {
        ControlError::NoSuchGroup(group) => match core.locate_group(group) {
            Some(hint) => ControlError::NotLeader(hint),
            None => ControlError::NoSuchGroup(group),
        },
        ControlError::NotLeader(hint) => ControlError::NotLeader(core.directory.locate(hint)),
        other => other,
    })
}

fn ticket(core: &Core, (rights, ttl_ms): (Rights, Option<u64>)) -> Outcome {
    match core.ticket(rights, ttl_ms) {
        Ok(ticket) => Ok(ControlResponse::Ticket(ticket.to_string())),
        Err(error) => Err(ControlError::Unavailable(error.to_string())),
    }
}

/// The rights of a new grant and its duration in milliseconds: at most those of the caller.
fn limit_grant(
    caller: Caller,
    rights: Option<Rights>,
    ttl_ms: Option<u64>,
) -> Result<(Rights, Option<u64>), ControlError> {
    let rights = rights.unwrap_or(caller.rights);
    if rights > caller.rights {
        let detail = "the ticket in use has fewer rights than requested";
        return Err(ControlError::Denied(detail.to_owned()));
    }
    let left_ms = caller.expires_ms.map(|end| end.saturating_sub(runtime::unix_time_ms()));
    Ok((rights, ttl_ms.into_iter().chain(left_ms).min()))
}

fn done(result: Result<(), ControlError>) -> Outcome {
    result.map(|()| ControlResponse::Done)
}

async fn add_learner(core: &Core, node: NodeId) -> Outcome {
    request(core, |registry| require_registered(registry, node).map(|()| Vec::new())).await?;
    wait_for_all_groups(core, |desired, metrics| {
        !desired.members.contains(&node)
            || metrics.voters.contains(&node)
            || metrics.learners.contains(&node)
    })
    .await
}

async fn change_membership(core: &Core, voters: BTreeSet<NodeId>) -> Outcome {
    request(core, |registry| decide_voters(registry, &voters)).await?;
    wait_for_all_groups(core, |desired, metrics| {
        desired.voters.iter().eq(metrics.voters.iter().copied().collect::<BTreeSet<_>>().iter())
    })
    .await
}

async fn remove_node(core: &Core, node: NodeId) -> Outcome {
    if core.leads_meta() && node == core.node {
        return hand_over(core).await;
    }
    core.require_meta_leader()?;
    let leaders = leaders(core).await;
    request(core, |registry| {
        let removal = decide_removal(registry, node)?;
        // A repeated request changes nothing.
        if !removal.is_empty() {
            require_other_replicas(registry, &leaders, node)?;
        }
        Ok(removal)
    })
    .await?;
    wait_for_all_groups(core, |desired, metrics| {
        let is_member = metrics.voters.contains(&node) || metrics.learners.contains(&node);
        !is_member && !desired.members.contains(&node)
    })
    .await
}

/// A node cannot remove itself, since it would not learn of the result. It makes another node the
/// leader, and redirects the caller there.
async fn hand_over(core: &Core) -> Outcome {
    let voters = core.meta().metrics().voters;
    let online = |id: &&NodeId| **id != core.node && core.links.peer_online(**id);
    let Some(to) = voters.iter().find(online).copied() else {
        let detail = "no other voter is online; make another node a voter first";
        return Err(ControlError::Invalid(detail.to_owned()));
    };
    core.host.transfer_leader(GroupId::META, to).await?;
    Err(ControlError::NotLeader(NotLeader {
        group: GroupId::META,
        leader: Some(to),
        address: None,
    }))
}

/// Changes the desired state; only the meta group's leader can.
async fn request(
    core: &Core,
    decide: impl Fn(&Registry) -> Result<Vec<Operation>, ControlError>,
) -> Result<(), ControlError> {
    core.require_meta_leader()?;
    let changed = registry::change(&core.meta(), decide).await;
    changed.map_err(control_error)?;
    core.registry.changed.notify_one();
    Ok(())
}

fn control_error(error: ChangeError<ControlError>) -> ControlError {
    match error {
        ChangeError::Refused(refusal) => refusal,
        ChangeError::Read(ReadError::NotLeader(hint))
        | ChangeError::Write(WriteError { failure: WriteFailure::NotLeader(hint), .. }) => {
            ControlError::NotLeader(hint)
        }
        other => ControlError::Unavailable(other.to_string()),
    }
}

/// Waits until every group has converged.
async fn wait_for_all_groups(
    core: &Core,
    reached: impl Fn(&DesiredMembers, &GroupMetrics) -> bool,
) -> Outcome {
    let registry = placement_requests::wait_until(core, |_| false).await?;
    let reached_in =
        |group: GroupId, metrics: &GroupMetrics| reached(&registry.desired_members(group), metrics);
    let reached_meta = |metrics: &GroupMetrics| reached_in(GroupId::META, metrics);
    let converged = wait_for_members(&core.meta(), MEMBERSHIP_TIMEOUT, reached_meta).await;
    converged.map_err(|_| late(GroupId::META))?;
    for placement in registry.live_placements() {
        let group = placement.group;
        let reached = |metrics: &GroupMetrics| reached_in(group, metrics);
        let converged = wait_for_shard_members(core, placement, MEMBERSHIP_TIMEOUT, reached).await;
        converged.map_err(|_| late(group))?;
    }
    Ok(ControlResponse::Done)
}

/// A group that has not converged in time.
fn late(group: GroupId) -> ControlError {
    ControlError::Timeout(format!(
        "{group} has not reached the requested state within {} s; the request stays in force, \
         see the status",
        MEMBERSHIP_TIMEOUT.as_secs()
    ))
}

fn require_registered(registry: &Registry, node: NodeId) -> Result<(), ControlError> {
    if registry.nodes.contains_key(&node) {
        return Ok(());
    }
    let detail = format!(
        "node {node} is not registered; start it with a ticket of this cluster and the cookie, and \
         it registers itself"
    );
    Err(ControlError::Invalid(detail))
}

fn decide_voters(
    registry: &Registry,
    voters: &BTreeSet<NodeId>,
) -> Result<Vec<Operation>, ControlError> {
    if voters.is_empty() {
        return Err(ControlError::Invalid("a group needs at least 1 voter".to_owned()));
    }
    voters.iter().try_for_each(|node| require_registered(registry, *node))?;
    let everyone = registry.nodes.keys().all(|node| voters.contains(node));
    Ok(registry::set_voters((!everyone).then_some(voters)))
}

fn decide_removal(registry: &Registry, node: NodeId) -> Result<Vec<Operation>, ControlError> {
    // The request may be repeated after a lost answer.
    if registry.removed.contains_key(&node) {
        return Ok(Vec::new());
    }
    require_registered(registry, node)?;
    if registry.voters().iter().all(|voter| *voter == node) {
        let detail = format!("node {node} is the last voter; make another node a voter first");
        return Err(ControlError::Invalid(detail));
    }
    let record = &registry.nodes[&node];
    Ok(registry::removal(record, registry.chosen_voters.as_ref()))
}

/// Refuses to remove a shard's only voter: nothing can be copied from a removed node.
pub(crate) fn require_other_replicas(
    registry: &Registry,
    leaders: &BTreeMap<GroupId, GroupMetrics>,
    node: NodeId,
) -> Result<(), ControlError> {
    // Nodes that were removed a moment ago are still listed.
    let is_last = |members: &[NodeId]| {
        members.iter().filter(|member| !registry.removed.contains_key(member)).eq([&node])
    };
    let needs_node = |shard: &&ShardPlacement| {
        // With a factor of 1, a second replica is only joining or leaving.
        (registry.replication == Some(ReplicationFactor::ONE) && shard.replicas.contains(&node))
            || is_last(&shard.replicas)
            || leaders.get(&shard.group).is_some_and(|metrics| is_last(&metrics.voters))
    };
    let present = registry.topology.iter().chain(&registry.etcd.topology);
    let shards: Vec<_> =
        present.flat_map(|it| it.shards()).filter(needs_node).map(placement_name).collect();
    if shards.is_empty() {
        return registry.live_placements().find(needs_node).map_or(Ok(()), |new| {
            Err(ControlError::Invalid(format!(
                "node {node} holds the only replica of shard {} of the running resize; drain the \
                 node, or run `aspen shard cancel` first",
                new.shard
            )))
        });
    }
    Err(ControlError::Invalid(format!(
        "node {node} holds the only replica of {}; while it runs, use `aspen cluster drain-node \
         {node}` first, or run `aspen-node recover` on another node if it is lost for good",
        shards.join(", ")
    )))
}

#[cfg(test)]
mod tests;
