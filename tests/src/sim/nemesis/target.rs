//! Whom a fault strikes.

use aspen_core::{GroupId, NodeId};
use serde::{Deserialize, Serialize};

use crate::sim::cluster::SimCluster;

/// A group, by its part in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Which {
    Meta,
    /// A shard's, counted round.
    Shard(u16),
    Etcd,
}

impl Which {
    pub(crate) fn group(self, cluster: &SimCluster) -> GroupId {
        match self {
            Self::Meta => GroupId::META,
            Self::Etcd => GroupId::ETCD,
            Self::Shard(_) if cluster.setup.is_etcd() => GroupId::ETCD,
            Self::Shard(number) => {
                let shards = cluster.shards();
                shards[usize::from(number) % shards.len()]
            }
        }
    }
}

/// A node, by its part when the fault strikes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Target {
    /// The leader of a group; nobody when there is none.
    Leader(Which),
    /// One that does not lead it, counted round.
    Other(Which, u64),
    /// Any one, counted round.
    Nth(u64),
}

impl Target {
    /// The node, if there is one.
    pub(crate) fn find(self, cluster: &SimCluster) -> Option<NodeId> {
        let nodes: Vec<NodeId> = cluster.living().iter().map(|machine| machine.node).collect();
        match self {
            Self::Leader(which) => cluster.leader(which.group(cluster)),
            Self::Other(which, number) => {
                let leader = cluster.leader(which.group(cluster));
                let others: Vec<NodeId> =
                    nodes.into_iter().filter(|node| Some(*node) != leader).collect();
                nth(&others, number)
            }
            Self::Nth(number) => nth(&nodes, number),
        }
    }
}

/// One of the nodes, counted round; `None` when there are none.
pub(super) fn nth(nodes: &[NodeId], number: u64) -> Option<NodeId> {
    let index = number.checked_rem(nodes.len() as u64)?;
    nodes.get(index as usize).copied()
}
