//! The conditions for removing a node.
//!
//! A removal cannot be undone. So a running node is first marked as leaving, which drains it and
//! takes it out of the meta group's voters, and is removed only when that is done.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use aspen_core::{ControlError, GroupId, GroupMetrics, NodeId, Operation, runtime};
use aspen_sharding::ShardPlacement;
use aspen_sharding::placement::ReplicationFactor;

use super::{ClusterSurvey, placement_name, replication};
use crate::base::registry::{self, Registry};

/// Returns the operations that begin the removal of a registered node.
pub(crate) fn begin(
    registry: &Registry,
    survey: &ClusterSurvey,
    node: NodeId,
) -> Result<Vec<Operation>, ControlError> {
    if runtime::planted("removal-is-not-checked") {
        require_other_voters(registry, survey, node)?;
        return Ok(remove(registry, node));
    }
    let is_leaving = registry.leaving.contains(&node);
    match require_safe(registry, survey, node) {
        // A refusal means that nothing is recorded.
        Err(_) if is_leaving => Ok(Vec::new()),
        Err(refusal) => Err(refusal),
        Ok(()) if !survey.answering.contains(&node) => Ok(remove(registry, node)),
        Ok(()) => Ok(Vec::from_iter((!is_leaving).then(|| registry::set_leaving(node)))),
    }
}

/// Returns the operations that remove a leaving node, or `None` while its replicas move. With
/// `nothing_moves`, those that it still holds have nowhere to go.
pub(crate) fn finish(
    registry: &Registry,
    survey: &ClusterSurvey,
    node: NodeId,
    nothing_moves: bool,
) -> Result<Option<Vec<Operation>>, ControlError> {
    let votes = |group| survey.leaders.get(&group).is_some_and(|it| it.voters.contains(&node));
    let holds = |it: &ShardPlacement| it.replicas.contains(&node) || votes(it.group);
    if !nothing_moves && registry.live_placements().any(holds) {
        return Ok(None);
    }
    require_safe(registry, survey, node)?;
    // A demoted voter is no member until it has been added as a learner, and would miss the news.
    let is_learner =
        survey.leaders.get(&GroupId::META).is_some_and(|it| it.learners.contains(&node));
    let is_demoted = is_learner
        || !survey.answering.contains(&node)
        || runtime::planted("removed-node-stops-early") && !votes(GroupId::META);
    Ok(is_demoted.then(|| remove(registry, node)))
}

fn remove(registry: &Registry, node: NodeId) -> Vec<Operation> {
    let removal = |record| registry::removal(record, registry.chosen_voters.as_ref());
    registry.nodes.get(&node).map(removal).unwrap_or_default()
}

pub(crate) fn require_safe(
    registry: &Registry,
    survey: &ClusterSurvey,
    node: NodeId,
) -> Result<(), ControlError> {
    require_other_voters(registry, survey, node)?;
    require_other_replicas(registry, &survey.leaders, node)?;
    if let Some(meta) = survey.leaders.get(&GroupId::META) {
        require_majority(registry, survey, node, &meta.voters, "the meta group")?;
    }
    for placement in registry.live_placements() {
        let voters =
            survey.leaders.get(&placement.group).map_or(&placement.replicas, |it| &it.voters);
        require_majority(registry, survey, node, voters, &placement_name(placement))?;
        require_no_absent_host(registry, survey, node, placement)?;
    }
    Ok(())
}

fn require_other_voters(
    registry: &Registry,
    survey: &ClusterSurvey,
    node: NodeId,
) -> Result<(), ControlError> {
    let mut others = registry.staying_voters();
    others.remove(&node);
    let problem = match (others.is_empty(), others.is_disjoint(&survey.answering)) {
        (true, _) => format!("node {node} is the last voter"),
        (false, true) => "no other voter is online".to_owned(),
        (false, false) => return Ok(()),
    };
    Err(ControlError::Invalid(format!("{problem}; make another node a voter first")))
}

/// Nodes that were removed a moment ago may still be among the `voters`.
fn require_majority(
    registry: &Registry,
    survey: &ClusterSurvey,
    node: NodeId,
    voters: &[NodeId],
    group: &str,
) -> Result<(), ControlError> {
    let stays = |it: &NodeId| *it != node && !registry.removed.contains_key(it);
    let (up, down): (Vec<_>, Vec<_>) =
        voters.iter().copied().filter(stays).partition(|it| survey.answering.contains(it));
    let all_up = voters.iter().filter(|it| survey.answering.contains(it)).count();
    let has_majority = up.len() > down.len() && 2 * all_up > voters.len();
    if !voters.contains(&node) || down.is_empty() || has_majority {
        return Ok(());
    }
    Err(refusal(node, &down, &format!("{group} would have no majority")))
}

/// A running node keeps its replica while the only nodes that could take it are down.
fn require_no_absent_host(
    registry: &Registry,
    survey: &ClusterSurvey,
    node: NodeId,
    placement: &ShardPlacement,
) -> Result<(), ControlError> {
    let is_needed = placement.replicas.contains(&node)
        && placement.replicas.len() <= replication(registry).get()
        && survey.answering.contains(&node);
    let is_free = |it: &NodeId| !placement.replicas.contains(it) && !registry.draining.contains(it);
    let hosts: BTreeSet<NodeId> = registry.staying_voters().into_iter().filter(is_free).collect();
    if !is_needed || hosts.is_empty() || !hosts.is_disjoint(&survey.answering) {
        return Ok(());
    }
    let problem = format!("no other node can take its replica of {}", placement_name(placement));
    Err(refusal(node, &Vec::from_iter(hosts), &problem))
}

fn refusal(node: NodeId, down: &[NodeId], problem: &str) -> ControlError {
    let names: Vec<String> = down.iter().map(|it| format!("node {it}")).collect();
    let (verb, them) = if down.len() == 1 { ("is", "it") } else { ("are", "them") };
    ControlError::Invalid(format!(
        "node {node} cannot be removed while {} {verb} down: {problem}; start or remove {them} first",
        names.join(" and ")
    ))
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
