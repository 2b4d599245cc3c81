//! Replacement of a lost node by an empty one that is configured with the same id.

use std::collections::{BTreeMap, BTreeSet};

use aspen_core::{GroupId, GroupMetrics, NodeId, NodeRecord, Operation, runtime};

use crate::base::core::Core;
use crate::base::peers::join::successive_ids;
use crate::base::registry::{self, Registry};
use crate::cluster::placement::removal::require_other_replicas;
use crate::cluster::placement::{PlacementState, SILENCE_MIN, leaders};

/// What the meta group's leader knows about the cluster's health.
pub(crate) struct Observed {
    pub(crate) silent: BTreeSet<NodeId>,
    pub(crate) leaders: BTreeMap<GroupId, GroupMetrics>,
}

/// Returns the id for a node that may replace another, and the id of the node that it replaces.
pub(crate) fn assign_id(registry: &Registry, asked: &NodeRecord) -> (NodeId, Option<NodeId>) {
    let mut former = None;
    for id in successive_ids(asked.id) {
        match registry.nodes.get(&id) {
            Some(known) if known.endpoint == asked.endpoint => return (id, None),
            Some(_) => former = former.or(Some(id)),
            None if registry.removed.contains_key(&id) => {}
            None => return (id, former),
        }
    }
    (asked.id, None)
}

impl Observed {
    pub(crate) async fn now(core: &Core, placement: &PlacementState) -> Self {
        let leaders = leaders(core).await;
        let silent = placement.downtime.lock().down_for(SILENCE_MIN, runtime::now());
        Self { silent, leaders }
    }

    /// Returns the operations that remove `former` in favour of `successor`, or what they wait for.
    pub(crate) fn replace(
        &self,
        registry: &Registry,
        former: NodeId,
        successor: NodeId,
    ) -> Result<Vec<Operation>, String> {
        let record = registry.nodes.get(&former).filter(|_| self.silent.contains(&former));
        let record = record.ok_or_else(|| {
            format!(
                "node {former} is replaced only after it has been unreachable for {} s; if it \
                 still runs, give this node another id and an empty directory",
                SILENCE_MIN.as_secs()
            )
        })?;
        require_other_replicas(registry, &self.leaders, former).map_err(|it| it.to_string())?;
        // The lost disk may yet turn up, and a removal cannot be undone.
        let mut held = registry.live_placements().filter(|it| it.replicas.contains(&former));
        if let Some(shard) = held.find(|it| !self.leaders.contains_key(&it.group)) {
            return Err(format!(
                "node {former} is not replaced while its {} has no leader; start the shard's \
                 other nodes",
                crate::cluster::placement::placement_name(shard)
            ));
        }
        let mut voters = registry.chosen_voters.clone();
        if let Some(voters) = voters.as_mut().filter(|voters| voters.contains(&former)) {
            voters.insert(successor);
        }
        let mut operations = registry::removal(record, voters.as_ref());
        if registry.draining.contains(&former) {
            operations.push(registry::set_draining(successor, true));
        }
        Ok(operations)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use aspen_core::JoinOptions;
    use aspen_sharding::{ShardCount, Topology};

    use super::*;
    use crate::cluster::membership::join::{Admission, Denial, decide_entry};
    use crate::service::tests::record;

    fn registry() -> Registry {
        let nodes = [record(1, 1), record(2, 2), record(1_000_003, 4)].map(|it| (it.id, it));
        let removed = [record(3, 3), record(5, 5)].map(|it| (it.id, it));
        Registry { nodes: nodes.into(), removed: removed.into(), ..Registry::default() }
    }

    fn ask(registry: &Registry, node: NodeRecord, silent: &[u64]) -> Result<Admission, Denial> {
        let silent = silent.iter().copied().map(NodeId::new).collect();
        let observed = Observed { silent, leaders: BTreeMap::new() };
        decide_entry(registry, &[], &node, &JoinOptions::current(), Some(&observed))
    }

    fn waits_for(outcome: Result<Admission, Denial>) -> String {
        let Err(Denial::NotYet(cause)) = outcome else { panic!("the node does not wait") };
        cause
    }

    #[test]
    fn a_node_gets_the_first_unused_id_and_keeps_it_when_it_asks_again() {
        for (id, key, assigned, former) in [
            (4, 9, 4, None),
            (2, 9, 1_000_002, Some(2)),
            (3, 9, 2_000_003, Some(1_000_003)),
            (3, 4, 1_000_003, None),
            (5, 9, 1_000_005, None),
        ] {
            let admission = ask(&registry(), record(id, key), &[2, 1_000_003]).unwrap();
            assert_eq!(admission.node, record(assigned, key));
            assert_eq!(admission.former, former.map(NodeId::new));
        }
    }

    #[test]
    fn the_successor_of_a_chosen_voter_votes() {
        let voters = |ids: [u64; 2]| BTreeSet::from(ids.map(NodeId::new));
        let registry = Registry { chosen_voters: Some(voters([1, 2])), ..registry() };
        let operations = ask(&registry, record(2, 9), &[2]).unwrap().operations;
        assert_eq!(operations.last(), registry::set_voters(Some(&voters([1, 1_000_002]))).last());
    }

    #[test]
    fn the_successor_of_a_draining_node_is_drained() {
        let registry = Registry { draining: [NodeId::new(2)].into(), ..registry() };
        let operations = ask(&registry, record(2, 9), &[2]).unwrap().operations;
        assert!(operations.contains(&registry::set_draining(NodeId::new(1_000_002), true)));
    }

    #[test]
    fn a_node_stays_while_it_answers_or_its_data_may_be_needed() {
        assert!(waits_for(ask(&registry(), record(2, 9), &[1])).contains("unreachable for 10 s"));
        for (replicas, cause) in [(&[2][..], "the only replica"), (&[1, 2], "has no leader")] {
            let replicas = replicas.iter().copied().map(NodeId::new).collect();
            let topology = Topology::founding(ShardCount::ONE, &replicas).unwrap();
            let registry = Registry { topology: Some(topology.into()), ..registry() };
            assert!(waits_for(ask(&registry, record(2, 9), &[2])).contains(cause));
        }
    }
}
