//! The sizes of the shards, and whether the nodes have room for a second copy of them.

use std::collections::BTreeMap;

use aspen_core::request::RequestError;
use aspen_core::request::growth::{GetSpace, NodeSpace};
use aspen_core::{Caller, NodeId};
use aspen_sharding::placement::place_new_generation;
use aspen_sharding::{Epoch, ShardCount};
use futures_util::future::join_all;

use crate::base::core::Core;
use crate::base::peers::remote;
use crate::base::registry::Registry;
use crate::cluster::placement::{node_views, replication};
use crate::disk::guard::DiskGuard;

pub(super) const MIB: u64 = 1 << 20;

/// The size to which a new replica's write-ahead log grows while it is filled.
const FILLING_WAL_BYTES: u64 = 128 * MIB;

/// The reports of the nodes that have responded.
pub(super) struct Space(pub(super) BTreeMap<NodeId, NodeSpace>);

pub(crate) async fn report(
    core: &Core,
    guard: &DiskGuard,
    _: Caller,
    _: GetSpace,
) -> Result<NodeSpace, RequestError> {
    Ok(own_space(core, guard).await)
}

async fn own_space(core: &Core, guard: &DiskGuard) -> NodeSpace {
    let (usage, groups) = (guard.usage().await, core.host.groups());
    NodeSpace {
        replicas: groups
            .iter()
            .map(|group| (group.id(), group.state().size().used_bytes))
            .collect(),
        used_bytes: usage.map_or(0, |usage| usage.size_bytes.saturating_sub(usage.free_bytes)),
        room_bytes: usage.map(|usage| guard.room_bytes(&usage)),
    }
}

impl Space {
    pub(super) async fn measure(core: &Core, guard: &DiskGuard) -> Self {
        let ask = |node| async move {
            if node == core.node {
                return Some((node, own_space(core, guard).await));
            }
            Some((node, remote::request(core, node, &GetSpace).await?.ok()?))
        };
        let asking: Vec<_> = core.registry().nodes.keys().copied().map(ask).collect();
        Self(join_all(asking).await.into_iter().flatten().collect())
    }

    /// Returns the size of each current shard's largest replica.
    pub(super) fn shard_sizes(&self, registry: &Registry) -> Vec<u64> {
        let size = |group| self.0.values().filter_map(|node| node.replicas.get(&group)).max();
        let shards = registry.topology.iter().flat_map(|topology| topology.shards());
        shards.map(|shard| size(shard.group).copied().unwrap_or(0)).collect()
    }

    /// Fails if a node has no room for its part of `count` new shards of equal size.
    pub(super) fn check_room(&self, registry: &Registry, count: ShardCount) -> Result<(), String> {
        let nodes = node_views(registry, &|_| true);
        let next = place_new_generation(count, 0, Epoch::FIRST, &nodes, replication(registry));
        let next = next.map_err(|error| error.to_string())?;
        let each = self.shard_sizes(registry).iter().sum::<u64>() / u64::from(count.get());
        for (node, space) in &self.0 {
            // Writes during a paced copy add up to half as much history.
            let needed = (each + each / 2 + each.min(FILLING_WAL_BYTES))
                * next.shards_of(*node).count() as u64;
            if let Some(room) = space.room_bytes.filter(|room| *room < needed) {
                let (needed, room) = (needed.div_ceil(MIB), room / MIB);
                return Err(format!(
                    "the resize has not begun: node {node} needs {needed} MiB for it, but has \
                     {room} MiB below `disk_refuse_percent`; free some space, or add nodes"
                ));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
pub(super) mod tests {
    #![allow(clippy::unwrap_used)]
    use aspen_core::{GroupId, ShardId};

    use super::*;
    use crate::cluster::resize::requests::tests::registry;

    /// Node 2 has two shards of 1,000 MiB.
    pub(in crate::cluster::resize) fn space(room_mib: u64) -> Space {
        let replicas = [0, 1].map(|id| (GroupId::shard(ShardId::new(id)), 1_000 * MIB)).into();
        let node =
            NodeSpace { replicas, used_bytes: 2_000 * MIB, room_bytes: Some(room_mib * MIB) };
        Space([(NodeId::new(2), node)].into())
    }

    #[test]
    fn a_node_needs_room_for_its_new_replicas_their_logs_and_history() {
        let check = |room_mib| space(room_mib).check_room(&registry(), ShardCount::new(4).unwrap());
        assert_eq!(check(3_512), Ok(()));
        assert!(check(2_100).unwrap_err().contains("node 2 needs 3512 MiB for it, but has 2100"));
    }
}
