//! Vote hold-off of a restarted replica.
//!
//! A follower that hears from a leader promises not to elect another for the length of a lease, but
//! keeps that promise in memory only. If it restarted and voted at once, a new leader could be
//! elected while the old one still answers lease reads: they would be stale. So a replica that may
//! have made such a promise neither votes nor campaigns for one lease after it starts.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use aspen_core::runtime;
use aspen_storage::GroupLog;

use crate::replica::Replica;

/// Whether a replica holds off votes.
#[derive(Debug)]
pub(crate) struct VoteHoldoff(AtomicBool);

impl VoteHoldoff {
    /// A replica with an empty log and no vote has never promised anything.
    pub(crate) fn at_start(log: &dyn GroupLog) -> Self {
        let state = log.state();
        let has_past = log.vote().is_some() || state.last.is_some() || state.purged.is_some();
        Self(AtomicBool::new(has_past))
    }

    pub(crate) fn is_active(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    pub(crate) fn end(&self) {
        self.0.store(false, Ordering::Release);
    }
}

/// Ends a replica's hold-off after one lease, so that it votes and campaigns again.
pub(crate) async fn end_in_time(replica: Arc<Replica>) {
    runtime::sleep(replica.options.lease()).await;
    replica.vote_holdoff.end();
    replica.raft.runtime_config().elect(true);
}
