//! Changes of the number of shards: `aspen shard resize`.

use std::time::Duration;

use aspen_core::request::growth::{GrowthPolicy, SetGrowth};
use aspen_core::{ControlRequest, ControlResponse, GroupId, ResizePhase, ResizeRequest};
use serde::{Deserialize, Serialize};

use super::links;
use super::operator::ask;
use crate::sim::network::{Effect, Party, Rule};
use crate::sim::world::World;

/// How long operators wait before they ask again for what was refused.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(500);

/// Operators ask for another number of shards.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Resize {
    /// How many there are to be.
    pub(crate) shards: u16,
    pub(crate) then: ChangeOfMind,
}

/// What operators do while the number changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ChangeOfMind {
    /// Nothing: it goes on when the fault has ended.
    None,
    /// They stop it for as long as the fault lasts.
    Pause,
    /// They give it up when the fault ends.
    Cancel,
}

impl Resize {
    pub(super) async fn strike(&self, world: &World, lasts: Duration) {
        let shards = self.shards;
        let mb_per_s = [None, Some(0), None, Some(1)][usize::from(shards % 4)];
        if world.cluster.setup.is_lifecycle() {
            grow_automatically(world, shards).await;
        }
        let mut left = lasts;
        // Refused while a node does not answer, or another change is under way.
        while !resize(world, ResizeRequest::Start { shards, mb_per_s }).await {
            if left.is_zero() || world.is_healing() {
                return;
            }
            world.hold(ASK_AGAIN_AFTER).await;
            left = left.saturating_sub(ASK_AGAIN_AFTER);
        }
        match self.then {
            ChangeOfMind::None => {}
            ChangeOfMind::Pause => {
                resize(world, ResizeRequest::Pause).await;
                world.hold(lasts).await;
                resize(world, ResizeRequest::Resume).await;
            }
            ChangeOfMind::Cancel => {
                world.hold(lasts).await;
                resize(world, ResizeRequest::Cancel).await;
            }
        }
    }
}

/// Once a resize follows changes, all that its coordinator sends is held up: another node takes
/// over, and then the steps of the first arrive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LateCoordinator;

impl LateCoordinator {
    pub(super) async fn strike(&self, world: &World, lasts: Duration) {
        let (operator, status) = (world.operator(), ControlRequest::Resize(ResizeRequest::Status));
        while !world.is_healing() {
            if let Ok(ControlResponse::Resize(Some(status))) =
                operator.control(status.clone()).await
                && status.phase == ResizePhase::Following
                && let Some(node) = world.cluster.leader(GroupId::META)
            {
                let from = Some([Party::Node(node)].into());
                return links::apply(
                    world,
                    lasts,
                    vec![Rule { from, ..Rule::everywhere(Effect::Hold) }],
                )
                .await;
            }
            world.hold(Duration::from_millis(20)).await;
        }
    }
}

/// Turns automatic growth on until the repair, and gives it a chance to start a resize first.
async fn grow_automatically(world: &World, shards: u16) {
    let mut policy = GrowthPolicy::up_to(shards);
    (policy.notice_ms, policy.from_one_shard) = (0, true);
    if world.operator().request(&SetGrowth { policy: Some(policy) }).await.is_ok() {
        world.hold(3 * ASK_AGAIN_AFTER).await;
    }
}

async fn resize(world: &World, request: ResizeRequest) -> bool {
    ask(world, ControlRequest::Resize(request)).await
}
