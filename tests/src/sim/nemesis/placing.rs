//! Replicas that operators send elsewhere: `aspen shard move`, `aspen cluster drain-node`,
//! `aspen shard balance` and `aspen cluster replication`.

use std::time::Duration;

use aspen_core::request::replication::SetReplication;
use aspen_core::{ControlRequest, NodeId, ShardId};
use serde::{Deserialize, Serialize};

use super::Target;
use super::operator::ask;
use super::target::nth;
use crate::sim::trace;
use crate::sim::world::World;

/// A replica of a shard moves to a node that holds none of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MoveReplica {
    /// Which shard, counted round.
    pub(crate) shard: u16,
    /// From which of those that hold it, counted round.
    pub(crate) from: u64,
    /// To which of the others, counted round.
    pub(crate) to: u64,
}

impl MoveReplica {
    pub(super) async fn strike(&self, world: &World) {
        let shards = world.cluster.shards();
        let number = usize::from(self.shard) % shards.len();
        let Some(holders) = world.cluster.wanted(shards[number]) else { return };
        let shard = ShardId::new(number as u16);
        let living = world.cluster.living();
        let nodes = living.iter().map(|machine| machine.node);
        let (holding, others): (Vec<NodeId>, Vec<NodeId>) =
            nodes.partition(|node| holders.contains(node));
        let (from, to) = (nth(&holding, self.from), nth(&others, self.to));
        if let (Some(from), Some(to)) = (from, to) {
            ask(world, ControlRequest::MoveShard { shard, from, to }).await;
        }
    }
}

/// A node is to hold no shard for a while.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DrainNode {
    pub(crate) target: Target,
}

impl DrainNode {
    pub(super) async fn strike(&self, world: &World, lasts: Duration) {
        let Some(node) = self.target.find(&world.cluster) else { return };
        world.drains(node);
        ask(world, ControlRequest::DrainNode { node, drain: true }).await;
        world.hold(lasts).await;
        ask(world, ControlRequest::DrainNode { node, drain: false }).await;
    }
}

/// Shards go where they are best, whatever was wished before.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Balance {}

impl Balance {
    pub(super) async fn strike(&self, world: &World) {
        ask(world, ControlRequest::BalanceShards).await;
    }
}

/// How long operators wait before they retry a change that was refused.
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// Operators change the replication factor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ChangeReplication {
    pub(crate) factor: u8,
}

impl ChangeReplication {
    pub(super) async fn strike(&self, world: &World, lasts: Duration) {
        // A shard with one replica does not survive the loss of a disk.
        if self.factor == 1 {
            let _alone = world.membership.lock().await;
            world.keep_all_disks();
        }
        if self.factor == 1 {
            crate::check::clock_errors::note_sole_voter();
        }
        let request = SetReplication { factor: self.factor };
        for _ in 0..=lasts.as_millis() / RETRY_AFTER.as_millis() {
            if world.is_healing() {
                return;
            }
            let result = world.operator().request(&request).await;
            trace::note("operator", format!("{request:?}: {result:?}"));
            if result.is_ok() {
                return;
            }
            world.hold(RETRY_AFTER).await;
        }
    }
}
