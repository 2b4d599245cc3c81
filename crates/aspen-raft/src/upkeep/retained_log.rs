//! Log entries that are retained for members catching up after a snapshot.
//!
//! openraft purges entries that no follower is being sent, and it sends none while a snapshot is
//! under way. If the log after the snapshot were purged meanwhile, the member would need another
//! snapshot, and under a steady load one after the other for ever. So a leader retains that log
//! until the member has caught up, unless it becomes too long or the member stops answering.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_core::{GroupMetrics, LogIndex, NodeId};
use parking_lot::Mutex;

use crate::options::LEARNER_LAG_ENTRIES_MAX;

/// How long a member may make no progress after its transfer before it is forgotten here.
const STALLED_MAX: Duration = Duration::from_secs(150);

/// The members that this replica has sent a snapshot, until they have caught up.
#[derive(Debug, Default)]
pub(crate) struct RetainedLog {
    members: Mutex<BTreeMap<NodeId, CatchUp>>,
    /// The members whose append stream keeps openraft from purging up to an index.
    pub(crate) interrupted: Mutex<BTreeMap<NodeId, LogIndex>>,
    /// The index after the last entry that openraft was asked to purge.
    purged_end: AtomicU64,
    /// Whether it has reached half of its limit, so that transfers must stop yielding to clients.
    pub(crate) is_half_full: AtomicBool,
}

#[derive(Clone, Copy, Debug)]
struct CatchUp {
    /// The last entry that the member has, or will have with its snapshot.
    covered: Option<LogIndex>,
    progress_at: Instant,
}

impl RetainedLog {
    /// Retains the log after `covered` for a member that is being sent a snapshot up to there. To
    /// be called again with each chunk.
    pub(crate) fn retain_after(&self, member: NodeId, covered: Option<LogIndex>) {
        self.members.lock().insert(member, CatchUp { covered, progress_at: runtime::now() });
    }

    /// Keeps retaining a member's log until the future is dropped. Building and installing a large
    /// snapshot take long, and report no progress.
    pub(crate) async fn hold(&self, member: NodeId) -> Infallible {
        loop {
            runtime::sleep(STALLED_MAX / 4).await;
            if let Some(catch_up) = self.members.lock().get_mut(&member) {
                catch_up.progress_at = runtime::now();
            }
        }
    }

    pub(crate) fn note_purge(&self, upto: LogIndex) {
        self.purged_end.fetch_max(upto.get() + 1, SeqCst);
    }

    /// Returns whether it is too late to retain an entry.
    pub(crate) fn is_purged(&self, index: u64) -> bool {
        index < self.purged_end.load(SeqCst)
    }

    /// Returns, once, whether a member's append stream must end before the entry at `next`.
    /// Appends beyond the purge leave it pending, because the stream may restart before them.
    pub(crate) fn take_interruption(&self, member: NodeId, next: u64) -> bool {
        let mut interrupted = self.interrupted.lock();
        interrupted.get(&member).is_some_and(|upto| next <= upto.get())
            && interrupted.remove(&member).is_some()
    }

    /// The last entry that none of these members needs; `None` when no member is catching up.
    pub(crate) fn covered_by_all(&self, metrics: &GroupMetrics) -> Option<Option<LogIndex>> {
        let mut members = self.members.lock();
        if members.is_empty() {
            return None;
        }
        members.retain(|member, catch_up| {
            let known = metrics.replication.get(member);
            let matched = known.and_then(|known| known.matched);
            if matched > catch_up.covered {
                *catch_up = CatchUp { covered: matched, progress_at: runtime::now() };
            }
            let has_caught_up = matched >= catch_up.covered
                && known.is_some_and(|known| known.lag_entries <= LEARNER_LAG_ENTRIES_MAX);
            !has_caught_up && runtime::now().duration_since(catch_up.progress_at) < STALLED_MAX
        });
        members.values().map(|catch_up| catch_up.covered).min()
    }

    /// Gives up on the members that need entries up to `upto`, and returns them.
    pub(crate) fn release(&self, upto: LogIndex) -> Vec<NodeId> {
        let mut released = Vec::new();
        self.members.lock().retain(|member, catch_up| {
            let is_kept = catch_up.covered >= Some(upto);
            released.extend((!is_kept).then_some(*member));
            is_kept
        });
        released
    }
}
