//! Metrics of a node's replicas, those of all groups together.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_core::{DurationCounts, DurationHistogram, ErrorKind, Reply, WriteError};

use crate::flow::slowdowns::Slowdowns;

/// What the replicas of a [`RaftHost`](crate::RaftHost) have done since it was made.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct HostMetrics {
    /// How long proposals took that were committed and applied.
    pub proposals: DurationCounts,
    /// Proposals that failed, or whose outcome is unknown. Those that were sent to another leader
    /// are not counted.
    pub proposals_failed: u64,
    /// How long it took to apply committed entries, those that were applied together as one.
    pub applies: DurationCounts,
    /// How long other nodes took to answer votes, heartbeats and entries; a follower answers
    /// entries after its sync.
    pub round_trips: DurationCounts,
    /// Votes, heartbeats and entries that another node refused or did not answer.
    pub messages_failed: u64,
    /// Elections of a leader after the first one that each replica has seen.
    pub leader_changes: u64,
    /// How often this node gave up a group because another would lead it better.
    pub handovers: u64,
    /// Snapshots that followers have installed.
    pub snapshots_sent: u64,
    /// The bytes of these.
    pub snapshot_bytes_sent: u64,
    /// Snapshots installed here.
    pub snapshots_installed: u64,
    /// How long writes were delayed, by cause: `flush`, `checkpoint`, `compaction` or `follower`.
    pub write_delays: Vec<(&'static str, Duration)>,
}

/// The live metrics.
#[derive(Debug, Default)]
pub(crate) struct HostCounters {
    proposals: DurationHistogram,
    proposals_failed: AtomicU64,
    applies: DurationHistogram,
    round_trips: DurationHistogram,
    messages_failed: AtomicU64,
    leader_changes: AtomicU64,
    handovers: AtomicU64,
    snapshots_sent: AtomicU64,
    snapshot_bytes_sent: AtomicU64,
    snapshots_installed: AtomicU64,
    pub(crate) slowdowns: Slowdowns,
}

impl HostCounters {
    /// Counts proposals that were answered together.
    pub(crate) fn count_proposals(&self, began: Instant, results: &[Result<Reply, WriteError>]) {
        let is_failure = |result: &&Result<Reply, WriteError>| {
            result.as_ref().is_err_and(|error| error.kind() != ErrorKind::Refresh)
        };
        let succeeded = results.iter().filter(|result| result.is_ok()).count();
        if succeeded > 0 {
            self.proposals.record_many(runtime::elapsed(began), succeeded as u64);
        }
        if succeeded < results.len() {
            let failed = results.iter().filter(is_failure).count();
            self.proposals_failed.fetch_add(failed as u64, Relaxed);
        }
    }

    /// Counts entries that were applied together.
    pub(crate) fn count_apply(&self, began: Instant) {
        self.applies.record(runtime::elapsed(began));
    }

    pub(crate) fn count_handover(&self) {
        self.handovers.fetch_add(1, Relaxed);
    }

    /// Counts a message to another node.
    pub(crate) fn count_message(&self, began: Instant, is_answered: bool) {
        match is_answered {
            true => self.round_trips.record(runtime::elapsed(began)),
            false => _ = self.messages_failed.fetch_add(1, Relaxed),
        }
    }

    /// Counts a new leader of a group.
    pub(crate) fn count_leader_change(&self) {
        self.leader_changes.fetch_add(1, Relaxed);
    }

    /// Counts a snapshot that a follower has installed.
    pub(crate) fn count_snapshot_sent(&self, len_bytes: u64) {
        self.snapshots_sent.fetch_add(1, Relaxed);
        self.snapshot_bytes_sent.fetch_add(len_bytes, Relaxed);
    }

    /// Counts a snapshot that was installed here.
    pub(crate) fn count_snapshot_installed(&self) {
        self.snapshots_installed.fetch_add(1, Relaxed);
    }

    /// The metrics at this moment.
    pub(crate) fn snapshot(&self) -> HostMetrics {
        HostMetrics {
            proposals: self.proposals.snapshot(),
            proposals_failed: self.proposals_failed.load(Relaxed),
            applies: self.applies.snapshot(),
            round_trips: self.round_trips.snapshot(),
            messages_failed: self.messages_failed.load(Relaxed),
            leader_changes: self.leader_changes.load(Relaxed),
            handovers: self.handovers.load(Relaxed),
            snapshots_sent: self.snapshots_sent.load(Relaxed),
            snapshot_bytes_sent: self.snapshot_bytes_sent.load(Relaxed),
            snapshots_installed: self.snapshots_installed.load(Relaxed),
            write_delays: self.slowdowns.totals(),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use aspen_core::{GroupId, NotLeader, WriteFailure};

    use super::*;

    /// A client that asks the wrong node asks the right one next: nothing has failed.
    #[test]
    fn a_proposal_that_another_node_must_take_is_no_failure() {
        let elsewhere = NotLeader { group: GroupId::META, leader: None, address: None };
        let results = [
            Ok(Reply::SessionOpen),
            Err(WriteError::not_applied(elsewhere)),
            Err(WriteError::maybe_applied(WriteFailure::Timeout("late".to_owned()))),
        ];
        let counters = HostCounters::default();
        counters.count_proposals(runtime::now(), &results);
        let metrics = counters.snapshot();
        assert_eq!((metrics.proposals.count(), metrics.proposals_failed), (1, 1));
    }
}
