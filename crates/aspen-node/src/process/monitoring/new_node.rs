//! The condition for a new node's first readiness.
//!
//! An orchestrator takes the next node down once this one is ready, so this one must first stand
//! in for the replicas that it replaces.

use aspen_core::{GroupId, NodeId};
use aspen_sharding::ShardPlacement;

use crate::base::registry::Registry;
use crate::cluster::placement::replication;

/// Returns what a new node still waits for. `votes` tells whether it is a voter of a group.
pub(super) fn obstacle(
    registry: &Registry,
    node: NodeId,
    votes: impl Fn(GroupId) -> bool,
) -> Option<String> {
    let topology = registry.topology.as_ref().filter(|_| registry.nodes.contains_key(&node));
    let Some(topology) = topology else { return Some("this node is still joining".to_owned()) };
    let mut eligible = registry.voters();
    eligible.retain(|it| !registry.draining.contains(it));
    if !eligible.contains(&node) {
        return None;
    }
    let wanted = replication(registry).get().min(eligible.len());
    let needs_node = |shard: &&ShardPlacement| match shard.replicas.contains(&node) {
        true => !votes(shard.group),
        false => {
            shard.replicas.iter().filter(|it| registry.nodes.contains_key(it)).count() < wanted
        }
    };
    let shard = topology.shards().iter().find(needs_node)?;
    Some(format!("this node is new, and shard {} still lacks a voter", shard.shard))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use aspen_core::{EndpointKey, NodeRecord};
    use aspen_sharding::placement::ReplicationFactor;
    use aspen_sharding::{ShardCount, Topology};

    use super::*;

    const NEW: NodeId = NodeId::new(9);

    fn registry(nodes: &[u64], replicas: [u64; 3]) -> Registry {
        let endpoint = EndpointKey::new([0; 32]);
        let record = |id| (id, NodeRecord { id, endpoint, addresses: Vec::new() });
        let topology = Topology::founding(ShardCount::ONE, &replicas.map(NodeId::new).into());
        Registry {
            nodes: nodes.iter().copied().map(NodeId::new).map(record).collect(),
            topology: Some(topology.unwrap().into()),
            replication: Some(ReplicationFactor::covering(3)),
            ..Registry::default()
        }
    }

    #[test]
    fn a_new_node_waits_only_for_shards_that_lack_a_voter() {
        let waits = |registry: &Registry, votes| obstacle(registry, NEW, |_| votes).is_some();
        assert!(waits(&registry(&[1, 2, 3], [1, 2, 3]), false), "not registered");
        assert!(!waits(&registry(&[1, 2, 3, 9], [1, 2, 3]), false), "a spare");
        assert!(waits(&registry(&[1, 2, 9], [1, 2, 3]), false), "not placed yet");
        assert!(waits(&registry(&[1, 2, 9], [1, 2, 9]), false), "a learner");
        assert!(!waits(&registry(&[1, 2, 9], [1, 2, 9]), true), "a voter");
        let draining = Registry { draining: [NEW].into(), ..registry(&[1, 2, 9], [1, 2, 3]) };
        assert!(!waits(&draining, false), "it takes no replicas");
    }
}
