//! Requests that show and change the replication factor.
//!
//! The factor is part of the desired state. Placement adds or removes the replicas, one per shard
//! at a time, so any leader of the meta group continues a change.

use aspen_core::request::RequestError;
use aspen_core::request::replication::{GetReplication, ReplicationStatus, SetReplication};
use aspen_core::{Caller, NodeId, Operation};
use aspen_sharding::ShardPlacement;
use aspen_sharding::placement::ReplicationFactor;

use crate::base::core::Core;
use crate::base::registry::{self, Registry, ResizeRecord};
use crate::cluster::placement::{PlacementState, leaders, replication};

pub(crate) async fn set(
    core: &Core,
    _: Caller,
    request: SetReplication,
) -> Result<(), RequestError> {
    let factor = ReplicationFactor::new(usize::from(request.factor))
        .map_err(|error| RequestError::invalid(error.to_string()))?;
    core.require_meta_leader()?;
    let is_online = |node| core.links.peer_online(node);
    let before = registry::change(&core.meta(), |it| decide(it, factor, &is_online)).await?;
    tracing::info!(from = replication(&before).get(), to = factor.get(), "replication factor set");
    core.registry.changed.notify_one();
    Ok(())
}

fn decide(
    registry: &Registry,
    factor: ReplicationFactor,
    is_online: &dyn Fn(NodeId) -> bool,
) -> Result<Vec<Operation>, RequestError> {
    // A change that is in force can be waited for again while one of its nodes is offline.
    let is_in_force = registry.replication == Some(factor);
    if let Some(shortage) = shortage(registry, factor, &|node| is_in_force || is_online(node)) {
        return Err(RequestError::invalid(shortage));
    }
    if is_in_force {
        return Ok(Vec::new());
    }
    // Its new shards were placed with the old factor.
    if registry.resize.as_ref().is_some_and(ResizeRecord::is_under_way) {
        let message = "a resize is in progress; wait for it, or run `aspen shard cancel`";
        return Err(RequestError::invalid(message));
    }
    Ok(vec![registry::set_replication(factor)])
}

/// Returns the reason if too few nodes can hold a voting replica.
fn shortage(
    registry: &Registry,
    factor: ReplicationFactor,
    is_online: &dyn Fn(NodeId) -> bool,
) -> Option<String> {
    let voters = registry.voters();
    let unfit = registry.nodes.keys().filter_map(|node| {
        let reasons = [
            (!is_online(*node), "offline"),
            (registry.draining.contains(node), "draining"),
            (!voters.contains(node), "a learner"),
        ];
        let (_, reason) = reasons.into_iter().find(|(applies, _)| *applies)?;
        Some(format!("node {node} is {reason}"))
    });
    let unfit: Vec<String> = unfit.collect();
    let (needed, fit) = (factor.get(), registry.nodes.len() - unfit.len());
    if fit >= needed {
        return None;
    }
    let advice = if unfit.is_empty() { "add nodes first".to_owned() } else { unfit.join(", ") };
    Some(format!(
        "too few nodes for replication factor {needed}: only {fit} can hold a replica; {advice}"
    ))
}

pub(crate) async fn status(
    core: &Core,
    state: &PlacementState,
    _: Caller,
    _: GetReplication,
) -> Result<ReplicationStatus, RequestError> {
    core.require_meta_leader()?;
    let registry = core.latest_registry().await?;
    let (factor, leaders) = (replication(&registry), leaders(core).await);
    let shards = registry.topology.as_ref().map_or(&[][..], |topology| topology.shards());
    let is_done = |shard: &&ShardPlacement| {
        let voters = leaders.get(&shard.group).map_or(&[][..], |metrics| &metrics.voters);
        voters.len() == factor.get()
            && shard.replicas.len() == factor.get()
            && voters.iter().all(|voter| shard.replicas.contains(voter))
    };
    let done = shards.iter().filter(is_done).count();
    let placement = state.result.lock().status_at(registry.revision);
    let is_done = done == shards.len() && placement.at_rest;
    let shortage = match registry.nodes.len() {
        nodes if nodes < factor.get() => Some(format!(
            "the cluster has {nodes} of {} nodes, so every node holds every shard",
            factor.get()
        )),
        _ => shortage(&registry, factor, &|node| core.links.peer_online(node)),
    };
    let problems = shortage.into_iter().chain(placement.blocked).filter(|_| !is_done).collect();
    // A factor is at most 5, and there are at most 256 shards.
    let (factor, shards, shards_done) = (factor.get() as u8, shards.len() as u16, done as u16);
    Ok(ReplicationStatus { factor, shards, shards_done, is_done, problems })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use aspen_core::{EndpointKey, NodeRecord};

    use super::*;

    fn registry(nodes: u64) -> Registry {
        let record = |id| NodeRecord { id, endpoint: EndpointKey::new([0; 32]), addresses: vec![] };
        Registry {
            nodes: (1..=nodes).map(NodeId::new).map(|id| (id, record(id))).collect(),
            replication: Some(ReplicationFactor::THREE),
            ..Registry::default()
        }
    }

    #[test]
    fn the_factor_is_written_only_if_it_changes() {
        let five = decide(&registry(5), ReplicationFactor::FIVE, &|_| true).unwrap();
        assert_eq!(five, [registry::set_replication(ReplicationFactor::FIVE)]);
        assert_eq!(decide(&registry(5), ReplicationFactor::THREE, &|_| true).unwrap(), []);
        let without_third = |node: NodeId| node.get() != 3;
        assert_eq!(decide(&registry(3), ReplicationFactor::THREE, &without_third).unwrap(), []);
    }

    #[test]
    fn a_refusal_names_every_node_that_cannot_hold_a_replica() {
        let refusal = |registry: &Registry| {
            let refused = decide(registry, ReplicationFactor::FIVE, &|node| node.get() != 5);
            refused.unwrap_err().to_string()
        };
        assert!(refusal(&registry(4)).ends_with("only 4 can hold a replica; add nodes first"));
        let mut unfit = registry(7);
        unfit.draining.insert(NodeId::new(6));
        unfit.chosen_voters = Some((1..=6).map(NodeId::new).collect());
        let named = "node 5 is offline, node 6 is draining, node 7 is a learner";
        assert!(refusal(&unfit).ends_with(named), "{}", refusal(&unfit));
    }
}
