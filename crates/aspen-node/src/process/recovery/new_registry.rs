//! Registry of the new cluster: the recovered node alone, with every shard.

use aspen_core::{NodeId, NodeRecord, Operation, ResizePhase, Transaction};
use aspen_sharding::{InvalidTopology, ShardCount, ShardPlacement, Topology};

use super::RecoveryError;
use crate::base::registry::{self, Registry};
use crate::cluster::placement::replication;

/// The topology with every shard on this node alone.
pub(super) fn new_topology(registry: &Registry, own: NodeId) -> Result<Topology, RecoveryError> {
    let topology = match &registry.topology {
        Some(known) => placed_on(known, own),
        // It was founded by a version without several shards.
        None => Topology::founding(ShardCount::ONE, &[own].into()),
    };
    topology.map_err(|error| RecoveryError::Registry { detail: format!("is damaged: {error}") })
}

fn placed_on(topology: &Topology, own: NodeId) -> Result<Topology, InvalidTopology> {
    let here =
        |placement: &ShardPlacement| ShardPlacement { replicas: vec![own], ..placement.clone() };
    Topology::new(topology.epoch().next(), topology.shards().iter().map(here).collect())
}

/// The change that removes all other nodes for good, with what operators asked for them. The number
/// of replicas stays: shards get them again when nodes join.
pub(super) fn registry_change(
    old: &Registry,
    own: &NodeRecord,
    topology: &Topology,
) -> Result<Transaction, RecoveryError> {
    let others = old.nodes.values().filter(|record| record.id != own.id);
    let mut operations: Vec<_> =
        others.flat_map(|record| registry::removal(record, None)).collect();
    operations.extend(registry::readmission(own));
    operations.extend(registry::set_voters(None));
    operations.extend(old.moves.keys().map(|shard| registry::set_move_request(*shard, None)));
    operations.push(registry::set_replication(replication(old)));
    operations.extend(end_resize(old)?);
    // Their history ends with the jump of the revisions.
    operations.extend(old.past.keys().map(|epoch| registry::set_past(*epoch, None)));
    operations.push(registry::set_topology(topology).map_err(unwritable)?);
    if let Some(etcd) = &old.etcd.topology {
        let here = placed_on(etcd, own.id).map_err(unwritable)?;
        operations.push(registry::etcd::set_topology(&here).map_err(unwritable)?);
    }
    Ok(Transaction { success: operations, ..Transaction::default() })
}

fn unwritable(error: impl std::fmt::Display) -> RecoveryError {
    RecoveryError::Registry { detail: format!("cannot be written: {error}") }
}

/// Gives up a resize that has not switched, whose new groups other nodes may have led.
fn end_resize(old: &Registry) -> Result<Vec<Operation>, RecoveryError> {
    let Some(mut ended) = old.resize.clone() else { return Ok(Vec::new()) };
    if ended.is_under_way() {
        (ended.number, ended.phase) = (ended.number + 1, ResizePhase::Cancelled);
        ended.reason = Some("the cluster was recovered".to_owned());
    }
    let next = registry::set_next_topology(None).map_err(unwritable)?;
    Ok(vec![next, registry::set_resize(&ended)])
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use aspen_core::{
        Command, EndpointKey, GroupId, LogIndex, Proposal, ProposalBatch, ShardId, codec,
    };
    use aspen_sharding::placement::{MoveRequest, ReplicationFactor};
    use aspen_storage::{Entry, EntryPayload, MemoryStateMachine, Position, StateMachine};

    use super::*;

    fn record(id: u64) -> NodeRecord {
        let endpoint = EndpointKey::new([u8::try_from(id).unwrap(); 32]);
        NodeRecord { id: NodeId::new(id), endpoint, addresses: Vec::new() }
    }

    async fn change(state: &dyn StateMachine, index: u64, success: Vec<Operation>) -> Registry {
        let transaction = Transaction { success, ..Transaction::default() };
        let proposal = Proposal { session: None, command: Command::Transaction(transaction) };
        let batch = ProposalBatch { time_ms: index, proposals: vec![proposal] };
        let payload = EntryPayload::Batch(codec::encode(&batch).unwrap());
        let position = Position { index: LogIndex::new(index), marker: Default::default() };
        state.apply(vec![Entry { position, payload }]).await.unwrap();
        Registry::of_state(state).await.unwrap()
    }

    /// What operators asked for about lost nodes would keep the new cluster from placing shards.
    #[tokio::test]
    async fn only_the_recovered_node_is_left_and_holds_every_shard() {
        let dir = tempfile::tempdir().unwrap();
        let state = MemoryStateMachine::new(GroupId::META, dir.path());
        let id = NodeId::new;
        let topology = Topology::founding(ShardCount::new(2).unwrap(), &[id(1), id(2)].into());
        let topology = topology.unwrap();
        let mut operations: Vec<Operation> =
            (1..=3).flat_map(|id| registry::registration(&record(id))).collect();
        operations.extend(registry::set_voters(Some(&[id(1), id(2)].into())));
        operations.push(registry::set_draining(id(3), true));
        let request = MoveRequest { from: id(1), to: id(2) };
        operations.push(registry::set_move_request(ShardId::new(1), Some(&request)));
        operations.push(registry::set_replication(ReplicationFactor::THREE));
        operations.push(registry::set_topology(&topology).unwrap());
        let old = change(&*state, 1, operations).await;

        let placed = new_topology(&old, id(3)).unwrap();
        let changed = registry_change(&old, &record(3), &placed).unwrap();
        let new = change(&*state, 2, changed.success).await;
        assert_eq!(new.nodes, [(id(3), record(3))].into());
        assert_eq!(new.removed.keys().copied().collect::<Vec<_>>(), [id(1), id(2)]);
        assert_eq!((new.voters(), new.draining, new.moves.len()), ([id(3)].into(), [].into(), 0));
        assert_eq!(new.replication, Some(ReplicationFactor::THREE));
        assert!(new.topology.unwrap().shards().iter().all(|shard| shard.replicas == [id(3)]));
        assert!(placed.epoch() > topology.epoch());

        // Even a node that the cluster had removed may be the last one that has its data.
        let removed = change(&*state, 3, registry::removal(&record(3), None)).await;
        let changed = registry_change(&removed, &record(3), &placed).unwrap();
        let back = change(&*state, 4, changed.success).await;
        assert!(back.nodes.contains_key(&id(3)) && !back.removed.contains_key(&id(3)));
    }
}
