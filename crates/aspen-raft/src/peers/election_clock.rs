//! Pauses of a replica's election clock.
//!
//! openraft checks each group's clock several times per heartbeat, to see whether its leader has
//! been silent for too long. With many groups these checks are a third of an idle node's work. But
//! a follower that has heard from its leader recently has promised to wait for the length of a
//! lease before it campaigns, and a leader does not campaign at all: their clocks are paused.

use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use parking_lot::Mutex;

use crate::replica::Replica;

/// When a follower last heard from its leader.
#[derive(Debug, Default)]
pub(crate) struct LastHeard(Mutex<Option<Instant>>);

impl LastHeard {
    /// Records that a message of the leader's, which came at `at`, was accepted.
    pub(crate) fn note(&self, at: Instant) {
        *self.0.lock() = Some(at);
    }

    /// Whether that is no longer ago than a certain time.
    pub(crate) fn is_within(&self, time: Duration) -> bool {
        self.0.lock().is_some_and(|at| runtime::now().duration_since(at) < time)
    }
}

/// Runs or pauses the clock until the next call, which comes within a heartbeat. A follower waits
/// for longer than that after a lease, so a clock that was paused is never late.
pub(crate) fn tick_if_needed(replica: &Replica) {
    let Replica { options, vitals, .. } = replica;
    // A sick node lets the others campaign first.
    let head_start = if vitals.is_ailing() { options.election_time_max() } else { Duration::ZERO };
    let is_paused = replica.is_leader() || replica.heard.is_within(options.lease() + head_start);
    replica.raft.runtime_config().tick(!is_paused);
}
