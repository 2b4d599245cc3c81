//! Placement of the shards of a new generation, on nodes that hold none of their groups yet.

use std::collections::{BTreeMap, BTreeSet};

use aspen_core::{GroupId, NodeId, ShardId};

use super::balance::{Movable, next_move};
use super::draft::Draft;
use super::{NodeView, ReplicationFactor};
use crate::{Epoch, InvalidTopology, ShardCount, ShardPlacement, ShardState, Topology};

/// Shards of a new generation that cannot be placed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NewGenerationError {
    /// Every node is away or is being drained.
    #[error("no node can hold a replica: every node is unreachable or draining")]
    NoNode,
    /// Group ids have no room for the generation.
    #[error(
        "the number of shards has changed {} times, and cannot change again (GENERATION_MAX)",
        GroupId::GENERATION_MAX
    )]
    NoneLeft,
    /// The epoch is none.
    #[error(transparent)]
    Topology(#[from] InvalidTopology),
}

/// The topology of a new generation of groups: every shard is active, with as many replicas as it
/// should have or as there are nodes, spread over zones and nodes. A plan leaves them where they
/// are for as long as the nodes stay as they are.
///
/// # Errors
/// When no node may hold a replica, or no generation is left.
pub fn place_new_generation(
    count: ShardCount,
    generation: u16,
    epoch: Epoch,
    nodes: &BTreeMap<NodeId, NodeView>,
    replication: ReplicationFactor,
) -> Result<Topology, NewGenerationError> {
    let draft = spread(count, nodes, replication);
    let place = |shard| {
        let group =
            GroupId::of_generation(generation, shard).ok_or(NewGenerationError::NoneLeft)?;
        let replicas: Vec<NodeId> = draft.replicas(shard).collect();
        match replicas.is_empty() {
            true => Err(NewGenerationError::NoNode),
            false => Ok(ShardPlacement { shard, group, replicas, state: ShardState::Active }),
        }
    };
    let shards: Result<Vec<ShardPlacement>, NewGenerationError> =
        count.shards().map(place).collect();
    Ok(Topology::new(epoch, shards?)?)
}

/// Gives each shard its replicas one after the other, and then moves them as a plan would.
fn spread(
    count: ShardCount,
    nodes: &BTreeMap<NodeId, NodeView>,
    replication: ReplicationFactor,
) -> Draft<'_> {
    let mut draft = Draft::new(nodes, BTreeMap::new());
    for shard in count.shards() {
        for _ in 0..replication.get() {
            let Some(host) = draft.best_host(shard, None) else { break };
            draft.add(shard, host);
        }
    }
    let shards: BTreeSet<ShardId> = count.shards().collect();
    let movable = Movable { shards: &shards, requests: &BTreeMap::new() };
    while let Some(better) = next_move(&draft, &movable) {
        draft.remove(better.shard, better.from);
        draft.add(better.shard, better.to);
    }
    draft
}
