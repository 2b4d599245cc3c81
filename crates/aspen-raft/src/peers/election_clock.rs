//! Pauses of a replica's election clock.
//!
//! A follower that has heard from its leader recently has promised to wait for the length of a
//! lease before it campaigns. Its clock is paused, so that an idle group needs no timer of its own.
//! So is a leader's: after a failed handover, it leaves the election to its followers.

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
    let Replica { raft, options, vitals, .. } = replica;
    // A sick node lets the others campaign first.
    let head_start = if vitals.is_ailing() { options.election_time_max() } else { Duration::ZERO };
    let runs = !raft.is_leader() && !replica.heard.is_within(options.lease() + head_start);
    // Setting it wakes openraft's task, even if nothing changes.
    if raft.runtime_config().is_elect_enabled() != runs {
        raft.runtime_config().elect(runs);
    }
}
