//! Pauses of a replica's election clock.
//!
//! A follower that has heard from its leader recently has promised to wait for the length of a
//! lease before it campaigns. Its clock is paused, so that an idle group needs no timer of its own.
//! So is a leader's: after a failed handover, it leaves the election to the other voters, if any.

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
    // A sick or lagging node lets the others campaign first.
    let yields = vitals.is_ailing() || replica.is_far_behind();
    let head_start = if yields { options.election_time_max() } else { Duration::ZERO };
    let runs = if raft.is_leader() {
        replica.with_metrics(|metrics| metrics.membership_config.voter_ids().eq([metrics.id]))
    } else {
        !replica.heard.is_within(options.lease() + head_start)
    };
    // Setting it wakes openraft's task, even if nothing changes.
    if raft.runtime_config().is_elect_enabled() != runs {
        raft.runtime_config().elect(runs);
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use aspen_core::{GroupMetrics, GroupRole, NodeId};

    use super::*;
    use crate::health::standing::resign;
    use crate::host::tests::lone_leader;
    use crate::options::RaftOptions;

    /// The successor was removed just after the leader had chosen it.
    #[tokio::test(start_paused = true)]
    async fn the_only_voter_leads_again_after_a_failed_handover() {
        let dir = tempfile::tempdir().unwrap();
        let (_host, group) = lone_leader(dir.path(), RaftOptions::default()).await;
        let term = group.term();
        resign(&group.replica, term.get(), NodeId::new(2));
        let leads =
            |metrics: &GroupMetrics| metrics.role == GroupRole::Leader && metrics.term > term;
        group.wait_metrics(Duration::from_secs(30), leads).await.unwrap();
        assert!(group.replica.is_leader());
    }
}
