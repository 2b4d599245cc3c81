//! Log entries that are retained for members catching up after a snapshot.
//!
//! openraft purges entries that no follower is being sent, and it sends none while a snapshot is
//! under way. If the log after the snapshot were purged meanwhile, the member would need another
//! snapshot, and under a steady load one after the other for ever. So a leader retains that log
//! until the member has caught up, unless it becomes too long or the member stops answering.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_core::{GroupMetrics, LogIndex, NodeId};
use parking_lot::Mutex;

use crate::options::LEARNER_LAG_ENTRIES_MAX;

/// How long a member may make no progress before nothing is retained for it. It must be longer than
/// an installation, which reports no progress.
const STALLED_MAX: Duration = Duration::from_secs(150);

/// The members that this replica has sent a snapshot, until they have caught up.
#[derive(Debug, Default)]
pub(crate) struct RetainedLog {
    members: Mutex<BTreeMap<NodeId, CatchUp>>,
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

    /// Retains nothing any more; returns the members for which it did.
    pub(crate) fn release(&self) -> Vec<NodeId> {
        std::mem::take(&mut *self.members.lock()).into_keys().collect()
    }
}
