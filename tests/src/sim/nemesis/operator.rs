//! What operators do, at the wrong moment.

use aspen_core::{ControlError, ControlRequest, NodeId};
use serde::{Deserialize, Serialize};

use super::{Target, Which};
use crate::sim::trace;
use crate::sim::world::World;

/// A leader hands over.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Transfer {
    pub(crate) which: Which,
    pub(crate) to: Target,
}

impl Transfer {
    pub(super) async fn strike(&self, world: &World) {
        let Some(to) = self.to.find(&world.cluster) else { return };
        let group = self.which.group(&world.cluster);
        ask(world, ControlRequest::TransferLeader { group, to }).await;
    }
}

/// A leader builds a snapshot and shortens its log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Snapshot {
    pub(crate) which: Which,
}

impl Snapshot {
    pub(super) async fn strike(&self, world: &World) {
        let group = self.which.group(&world.cluster);
        ask(world, ControlRequest::TriggerSnapshot { group }).await;
    }
}

/// Asks for a node's removal; answers whether the cluster is without it. One that was lost before
/// it had come in is unknown there.
pub(super) async fn remove(world: &World, node: NodeId) -> bool {
    let result = world.operator().control(ControlRequest::RemoveNode { node }).await;
    trace::note("operator", format!("remove node {node}: {result:?}"));
    let is_unknown = result.as_ref().is_err_and(is_unknown_node);
    world.unregistered.lock().extend(is_unknown.then_some(node));
    result.is_ok() || is_unknown
}

/// Whether something was refused because the cluster does not know a node.
pub(crate) fn is_unknown_node(error: &ControlError) -> bool {
    matches!(error, ControlError::Invalid(detail) if detail.contains("is not registered"))
}

/// Whether a removal was refused because the node must be drained first.
pub(crate) fn is_only_replica(error: &ControlError) -> bool {
    matches!(error, ControlError::Invalid(detail) if detail.contains("holds the only replica"))
}

/// Whether a removal was refused because nobody else votes.
pub(crate) fn is_last_voter(error: &ControlError) -> bool {
    matches!(error, ControlError::Invalid(detail) if detail.contains("make another node a voter"))
}

/// Asks for something; answers whether it was done.
pub(super) async fn ask(world: &World, request: ControlRequest) -> bool {
    let asked = format!("{request:?}");
    let result = world.operator().control(request).await;
    trace::note("operator", format!("{asked}: {result:?}"));
    result.is_ok()
}
