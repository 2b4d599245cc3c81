//! Requests to move replicas: single moves, balance and drains.

use aspen_core::{
    ClientRequest, ClientResponse, Consistency, ControlError, ControlRequest, ControlResponse,
    GroupId, GroupMetrics, NodeId, ShardId, runtime,
};
use aspen_sharding::ShardPlacement;
use aspen_sharding::placement::MoveRequest;

use super::{CHECK_EVERY, MEMBERSHIP_TIMEOUT, Outcome, late, request, require_registered};
use crate::base::core::Core;
use crate::base::peers::remote;
use crate::base::registry::{self, Registry};
use crate::cluster::placement::{PlacementState, placement_name};
use crate::service::cluster::wait_for_members::wait_for_shard_members;

/// Moves a replica, and waits until the new node is a member of its group and the old one is not.
pub(super) async fn move_shard(
    core: &Core,
    state: &PlacementState,
    shard: ShardId,
    wanted: MoveRequest,
) -> Outcome {
    request(core, |registry| {
        check_move(registry, shard, &wanted)?;
        Ok(vec![registry::set_move_request(shard, Some(&wanted))])
    })
    .await?;
    let is_there = |registry: &Registry| {
        let holds = |node| find(registry, shard).is_some_and(|it| it.replicas.contains(&node));
        holds(wanted.to) && !holds(wanted.from)
    };
    let registry = wait_until(core, state, is_there).await?;
    let placement = find(&registry, shard).filter(|_| is_there(&registry));
    let placement = placement.ok_or_else(|| held_up(state, &format!("shard {shard}")))?;
    let reached =
        |metrics: &GroupMetrics| is_member(metrics, wanted.to) && !is_member(metrics, wanted.from);
    let moved = wait_for_shard_members(core, placement, MEMBERSHIP_TIMEOUT, reached).await;
    moved.map(|()| ControlResponse::Done).map_err(|_| late(placement.group))
}

/// Drops the requests to move single shards, and waits until replicas are balanced.
pub(super) async fn balance(core: &Core, state: &PlacementState) -> Outcome {
    request(core, |registry| {
        Ok(registry.moves.keys().map(|shard| registry::set_move_request(*shard, None)).collect())
    })
    .await?;
    let registry = wait_until(core, state, |_| false).await?;
    wait_for_all_shards(core, &registry, |placement, metrics| {
        let mut members = metrics.voters.iter().chain(&metrics.learners);
        members.all(|node| registry.places_on(placement, *node))
            && placement.replicas.iter().all(|node| is_member(metrics, *node))
    })
    .await
}

/// Marks a node as draining, and waits until it holds no shard; or removes the mark.
pub(super) async fn drain(
    core: &Core,
    state: &PlacementState,
    node: NodeId,
    drain: bool,
) -> Outcome {
    request(core, |registry| {
        require_registered(registry, node)?;
        // Draining again must not cancel a removal.
        let is_new = registry.draining.contains(&node) != drain;
        Ok(Vec::from_iter(is_new.then(|| registry::set_draining(node, drain))))
    })
    .await?;
    if !drain {
        return Ok(ControlResponse::Done);
    }
    let registry = wait_until(core, state, |registry| held_by(registry, node).is_none()).await?;
    if let Some(placement) = held_by(&registry, node) {
        return Err(held_up(state, &placement_name(placement)));
    }
    wait_for_all_shards(core, &registry, |placement, metrics| {
        match registry.serves_gateway(placement.group, node) {
            true => !metrics.voters.contains(&node),
            false => !is_member(metrics, node),
        }
    })
    .await
}

/// A shard that the topology places on the node.
fn held_by(registry: &Registry, node: NodeId) -> Option<&ShardPlacement> {
    registry.live_placements().find(|it| it.replicas.contains(&node))
}

/// Waits until the registry is as expected, or placement has nothing to do on it; returns it.
pub(super) async fn wait_until(
    core: &Core,
    state: &PlacementState,
    reached: impl Fn(&Registry) -> bool,
) -> Result<Registry, ControlError> {
    let waited = runtime::timeout(MEMBERSHIP_TIMEOUT, async {
        loop {
            let at_rest = state.result.lock().at_rest;
            let rests_elsewhere = rests_on_new_leader(core).await;
            let newest = Registry::load(&core.meta(), Consistency::Linearizable).await;
            if let Ok(registry) = newest
                && (reached(&registry) || at_rest == Some(registry.revision) || rests_elsewhere)
            {
                return registry;
            }
            runtime::sleep(CHECK_EVERY).await;
        }
    });
    waited.await.map_err(|_| late(GroupId::META))
}

/// Placement moves with the meta group's leadership, which can change while a request waits.
async fn rests_on_new_leader(core: &Core) -> bool {
    let Some(leader) = core.meta_leader().filter(|it| *it != core.node) else { return false };
    match remote::ask(core, leader, ClientRequest::Control(ControlRequest::Status)).await {
        Some(ClientResponse::Control(Ok(ControlResponse::Status(status)))) => {
            status.placement.is_some_and(|placement| placement.at_rest)
        }
        _ => false,
    }
}

/// Waits until the members of every shard's group are as expected, by the word of its leader.
async fn wait_for_all_shards(
    core: &Core,
    registry: &Registry,
    reached: impl Fn(&ShardPlacement, &GroupMetrics) -> bool,
) -> Outcome {
    for placement in registry.live_placements() {
        let reached = |metrics: &GroupMetrics| reached(placement, metrics);
        let reached = wait_for_shard_members(core, placement, MEMBERSHIP_TIMEOUT, reached).await;
        reached.map_err(|_| late(placement.group))?;
    }
    Ok(ControlResponse::Done)
}

fn is_member(metrics: &GroupMetrics, node: NodeId) -> bool {
    metrics.voters.contains(&node) || metrics.learners.contains(&node)
}

/// The error for a shard that is not as requested although placement has nothing to do.
fn held_up(state: &PlacementState, name: &str) -> ControlError {
    let prefix = format!("{name}: ");
    let status = state.result.lock().status.clone();
    let reason = status.blocked.into_iter().find(|line| line.starts_with(&prefix));
    let reason = reason.unwrap_or_else(|| format!("{prefix}its replicas are not in place yet"));
    ControlError::Unavailable(format!("{reason}; the request stays in force while it can be met"))
}

fn find(registry: &Registry, shard: ShardId) -> Option<&ShardPlacement> {
    registry.topology.as_ref().and_then(|topology| topology.placement(shard))
}

/// Refuses a request that can never be carried out. A request that was carried out may be repeated,
/// after a lost answer for instance.
fn check_move(
    registry: &Registry,
    shard: ShardId,
    wanted: &MoveRequest,
) -> Result<(), ControlError> {
    let invalid = |detail: String| Err(ControlError::Invalid(detail));
    let Some(placement) = find(registry, shard) else {
        return invalid(format!("there is no shard {shard}"));
    };
    require_registered(registry, wanted.to)?;
    if registry.draining.contains(&wanted.to) {
        return invalid(format!("node {} is draining", wanted.to));
    }
    let holds = |node| placement.replicas.contains(&node);
    match (holds(wanted.from), holds(wanted.to)) {
        _ if wanted.from == wanted.to => invalid("the two nodes are the same".to_owned()),
        _ if registry.moves.get(&shard) == Some(wanted) => Ok(()),
        (true, false) => Ok(()),
        (true, true) => invalid(format!("node {} already holds a replica", wanted.to)),
        (false, _) => invalid(format!("node {} holds no replica of shard {shard}", wanted.from)),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use std::sync::Arc;

    use aspen_core::{EndpointKey, NodeRecord};
    use aspen_sharding::{ShardCount, Topology};

    use super::*;

    fn registry() -> Registry {
        let id = NodeId::new;
        let record = |node: u64| NodeRecord {
            id: id(node),
            endpoint: EndpointKey::new([0; 32]),
            addresses: vec![],
        };
        let topology = Topology::founding(ShardCount::ONE, &[1, 2, 3].map(id).into()).unwrap();
        Registry {
            nodes: (1..=5).map(|node| (id(node), record(node))).collect(),
            draining: [id(5)].into(),
            topology: Some(Arc::new(topology)),
            ..Registry::default()
        }
    }

    fn check(shard: u16, from: u64, to: u64) -> Result<(), String> {
        let wanted = MoveRequest { from: NodeId::new(from), to: NodeId::new(to) };
        check_move(&registry(), ShardId::new(shard), &wanted).map_err(|error| error.to_string())
    }

    #[test]
    fn only_moves_that_can_be_made_are_taken_on() {
        assert_eq!(check(0, 1, 4), Ok(()));
        for (shard, from, to, why) in [
            (7, 1, 4, "no shard 7"),
            (0, 1, 1, "the same"),
            (0, 1, 2, "already"),
            (0, 4, 4, "the same"),
            (0, 5, 4, "no replica"),
            (0, 1, 5, "draining"),
            (0, 1, 9, "not registered"),
        ] {
            let refused = check(shard, from, to).unwrap_err();
            assert!(refused.contains(why), "{refused}");
        }
    }
}
