//! Faults of clocks: jumps, and clocks that run too fast or too slow.

use std::time::Duration;

use aspen_core::runtime::sim::Skew;
use serde::{Deserialize, Serialize};

use super::Target;
use crate::check::clock_errors;
use crate::sim::world::World;

/// How much faster or slower a clock may run while leases are trusted, in millionths: two of them
/// stay within the tenth that lease reads allow.
pub(super) const LEASE_SKEW_PPM_MAX: u64 = 45_000;

/// A clock that nobody trusts may be this wrong.
pub(super) const SKEW_PPM_MAX: u64 = 300_000;

/// A node's wall clock jumps and both its clocks run at another speed; later the speed is right
/// again and the jump is taken back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClockChange {
    pub(crate) target: Target,
    /// By how much the wall clock jumps, in milliseconds.
    pub(crate) wall_ms: i64,
    /// How much faster the clocks run, in millionths.
    pub(crate) rate_ppm: i32,
}

impl ClockChange {
    pub(super) async fn strike(&self, world: &World, lasts: Duration) {
        let Some(node) = self.target.find(&world.cluster) else { return };
        let Some(machine) = world.cluster.machine(node) else { return };
        // Clients follow two wrong clocks, or a single node's, and a pair may shrink to one node.
        if world.cluster.setup.trusts_cluster_time()
            && (world.cluster.living().len() < 3
                || *world.first_wrong_clock.get_or_init(|| node) != node)
        {
            return;
        }
        if world.cluster.living().len() < 3 {
            clock_errors::note_sole_voter();
        }
        clock_errors::note(node, self.wall_ms, self.rate_ppm, lasts);
        machine.set_clock(Skew { wall_ms: self.wall_ms, rate_ppm: self.rate_ppm });
        world.hold(lasts).await;
        machine.set_clock(Skew::default());
    }
}
