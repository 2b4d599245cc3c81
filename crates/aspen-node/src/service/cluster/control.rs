//! Control requests: status, tickets, membership and placement.
//!
//! The leader of the meta group writes changes of the nodes and voters to the registry, as desired
//! state. Each group's leader then works towards it, and the request waits until all groups have
//! converged.

mod placement_requests;

use std::collections::BTreeSet;
use std::time::Duration;

use aspen_core::request::RequestError;
use aspen_core::request::replication::SetVoting;
use aspen_core::{
    Caller, ClusterController, ControlError, ControlRequest, ControlResponse, GroupId,
    GroupMetrics, NodeId, Operation, ReadError, Rights, ShardMap, WriteError, WriteFailure,
    runtime,
};
use aspen_sharding::placement::{DesiredMembers, MoveRequest};

use super::wait_for_members::{wait_for_members, wait_for_shard_members};
use super::{connect_peer, node_reports, status};
use crate::base::core::Core;
use crate::base::registry::{self, ChangeError, Registry};
use crate::cluster::placement::{ClusterSurvey, PlacementState, removal, survey};
use crate::cluster::resize;
use crate::service::Service;

/// How long a change of membership may take: mostly the time to copy a group's data to a new node.
/// Longer suits larger data; the request stays in force either way.
const MEMBERSHIP_TIMEOUT: Duration = Duration::from_secs(55);

/// How often to check whether the topology has changed as requested.
const CHECK_EVERY: Duration = Duration::from_millis(50);

type Outcome = Result<ControlResponse, ControlError>;

/// Answers one request; the caller's rights were checked.
pub(crate) async fn run(service: &Service, caller: Caller, request: ControlRequest) -> Outcome {
    let (core, guard, placement) = (&*service.core, &*service.guard, &*service.placement);
    let outcome = match request {
        ControlRequest::Status => Ok(ControlResponse::Status(Box::new(
            status::status(core, guard, placement, caller).await,
        ))),
        ControlRequest::Metrics { group } => {
            let metrics = core.host.metrics(group).await?;
            Ok(ControlResponse::Metrics(Box::new(metrics)))
        }
        ControlRequest::Ticket { rights, ttl_ms } => {
            limit_grant(caller, rights, ttl_ms).and_then(|grant| ticket(core, grant))
        }
        ControlRequest::Init { group, members } => done(core.host.init(group, members).await),
        ControlRequest::AddLearner { node } => {
            while_staying(core, add_learner(core, placement, node)).await
        }
        ControlRequest::ChangeMembership { voters } => {
            while_staying(core, change_membership(core, placement, voters)).await
        }
        ControlRequest::RemoveNode { node } => {
            while_staying(core, remove_node(core, placement, node)).await
        }
        ControlRequest::TransferLeader { group, to } => {
            done(core.host.transfer_leader(group, to).await)
        }
        ControlRequest::MoveShard { shard, from, to } => {
            let wanted = MoveRequest { from, to };
            while_staying(core, placement_requests::move_shard(core, placement, shard, wanted))
                .await
        }
        ControlRequest::BalanceShards => {
            while_staying(core, placement_requests::balance(core, placement)).await
        }
        ControlRequest::DrainNode { node, drain } => {
            while_staying(core, placement_requests::drain(core, placement, node, drain)).await
        }
        ControlRequest::NodeReports => {
            Ok(ControlResponse::NodeReports(node_reports::collect(core, guard, caller).await))
        }
        ControlRequest::ConnectPeer { peer } => {
            done(connect_peer::connect(core, caller, peer).await)
        }
        ControlRequest::Resize(request) => resize::answer(core, &service.resizer, request).await,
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

pub(crate) async fn set_voting(
    core: &Core,
    _: Caller,
    wanted: SetVoting,
) -> Result<(), RequestError> {
    core.require_meta_leader()?;
    let decide = |registry: &Registry| match decide_voting(registry, wanted) {
        Err(ControlError::Invalid(detail)) => Err(RequestError::invalid(detail)),
        decided => decided.map_err(|error| RequestError::invalid(error.to_string())),
    };
    registry::change(&core.meta(), decide).await?;
    core.registry.changed.notify_one();
    Ok(())
}

/// Waits until a node is a member of its groups, and votes there only if it should.
async fn add_learner(core: &Core, placement: &PlacementState, node: NodeId) -> Outcome {
    request(core, |registry| require_registered(registry, node).map(|()| Vec::new())).await?;
    wait_for_all_groups(core, placement, |desired, metrics| match desired.voters.contains(&node) {
        true => metrics.voters.contains(&node),
        false => !desired.members.contains(&node) || metrics.learners.contains(&node),
    })
    .await
}

async fn change_membership(
    core: &Core,
    placement: &PlacementState,
    voters: BTreeSet<NodeId>,
) -> Outcome {
    request(core, |registry| decide_voters(registry, &voters)).await?;
    wait_for_all_groups(core, placement, |desired, metrics| {
        // A node that is down is promoted when it returns.
        let is_promoted = |it| metrics.voters.contains(it) || !core.links.peer_online(*it);
        desired.voters.iter().all(is_promoted)
            && metrics.voters.iter().all(|voter| desired.voters.contains(voter))
    })
    .await
}

async fn remove_node(core: &Core, placement: &PlacementState, node: NodeId) -> Outcome {
    core.require_meta_leader()?;
    let survey = patient_survey(core).await;
    request(core, |registry| {
        // The request may be repeated after a lost answer.
        if registry.removed.contains_key(&node) {
            return Ok(Vec::new());
        }
        require_registered(registry, node)?;
        removal::begin(registry, &survey, node)
    })
    .await?;
    let gone = async {
        wait_until_removed(core, node).await?;
        wait_for_all_groups(core, placement, |_, it| {
            !it.voters.contains(&node) && !it.learners.contains(&node)
        })
        .await
    };
    runtime::timeout(MEMBERSHIP_TIMEOUT, gone).await.unwrap_or_else(|_| {
        Err(ControlError::Timeout(format!(
            "node {node} has not left within {} s; the request stays in force, see the status, and \
             keep the node running until it stops by itself",
            MEMBERSHIP_TIMEOUT.as_secs()
        )))
    })
}

/// Gives nodes that have only just started or joined some time to answer.
async fn patient_survey(core: &Core) -> ClusterSurvey {
    const PATIENCE: Duration = Duration::from_secs(2);
    let began = runtime::now();
    loop {
        let survey = survey(core).await;
        let all_answer =
            |it: &Registry| it.nodes.keys().all(|node| survey.answering.contains(node));
        let is_complete = core.latest_registry().await.is_ok_and(|registry| all_answer(&registry));
        if is_complete || runtime::elapsed(began) >= PATIENCE {
            return survey;
        }
        runtime::sleep(CHECK_EVERY).await;
    }
}

async fn wait_until_removed(core: &Core, node: NodeId) -> Result<(), ControlError> {
    /// An obstacle is reported if two checks this far apart find it.
    const OBSTACLE_CHECK_EVERY: Duration = Duration::from_secs(3);
    let (mut checked, mut was_blocked) = (runtime::now(), false);
    loop {
        match core.latest_registry().await {
            Ok(registry) if registry.removed.contains_key(&node) => return Ok(()),
            Ok(registry) if !registry.leaving.contains(&node) => {
                return Err(ControlError::Invalid(format!(
                    "the removal of node {node} was cancelled by `drain-node --undo`"
                )));
            }
            // A node may have failed or been drained since the removal began.
            Ok(registry) if runtime::now() >= checked + OBSTACLE_CHECK_EVERY => {
                let obstacle = removal::require_safe(&registry, &survey(core).await, node).err();
                if let Some(ControlError::Invalid(reason)) =
                    obstacle.as_ref().filter(|_| was_blocked)
                {
                    return Err(ControlError::Timeout(format!(
                        "{reason}; the request stays in force, unless you run `drain-node --undo`"
                    )));
                }
                (checked, was_blocked) = (runtime::now(), obstacle.is_some());
            }
            Ok(_) | Err(_) => runtime::sleep(CHECK_EVERY).await,
        }
    }
}

/// Redirects the caller of a waiting request once this node is leaving and another one leads,
/// because this node would not learn the result.
async fn while_staying(core: &Core, waiting: impl Future<Output = Outcome>) -> Outcome {
    let replaced = async {
        loop {
            runtime::sleep(CHECK_EVERY).await;
            let is_leaving = core.registry().leaving.contains(&core.node) || !core.is_member();
            if let Some(hint) = core.require_meta_leader().err().filter(|_| is_leaving) {
                return Err(hint.into());
            }
        }
    };
    tokio::select! {
        biased;
        outcome = Box::pin(waiting) => outcome,
        redirect = replaced => redirect,
    }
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
    placement: &PlacementState,
    reached: impl Fn(&DesiredMembers, &GroupMetrics) -> bool,
) -> Outcome {
    let registry = placement_requests::wait_until(core, placement, |_| false).await?;
    let reached_in =
        |group: GroupId, metrics: &GroupMetrics| reached(&registry.desired_members(group), metrics);
    let reached_meta = |metrics: &GroupMetrics| reached_in(GroupId::META, metrics);
    let converged = wait_for_members(&core.meta(), MEMBERSHIP_TIMEOUT, reached_meta).await;
    converged.map_err(|_| late(GroupId::META))?;
    for shard in registry.live_placements() {
        let group = shard.group;
        let reached = |metrics: &GroupMetrics| reached_in(group, metrics);
        let converged = wait_for_shard_members(core, shard, MEMBERSHIP_TIMEOUT, reached).await;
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
    if registry.removed.contains_key(&node) {
        let detail = format!(
            "node {node} is not registered: it was removed, and its id is never used again"
        );
        return Err(ControlError::Invalid(detail));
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

fn decide_voting(registry: &Registry, request: SetVoting) -> Result<Vec<Operation>, ControlError> {
    require_registered(registry, request.node)?;
    let (voters, node) = (registry.voters(), BTreeSet::from([request.node]));
    decide_voters(registry, &if request.votes { &voters | &node } else { &voters - &node })
}

#[cfg(test)]
mod tests;
