//! The end of a replica's log, including entries that are not durable yet.

use std::sync::atomic::{AtomicU64, Ordering};

use aspen_core::runtime::wait_until;
use tokio::sync::Notify;

use crate::adapter::types::LogId;

/// The index after the last entry that the log has accepted. It rises before the entries are
/// acknowledged, which [`crate::health::leaderless`] relies on.
#[derive(Debug, Default)]
pub(crate) struct LogEnd {
    end: AtomicU64,
    changed: Notify,
}

impl LogEnd {
    pub(crate) fn get(&self) -> u64 {
        self.end.load(Ordering::Acquire)
    }

    pub(crate) fn set(&self, end: u64) {
        self.end.store(end, Ordering::Release);
        self.changed.notify_waiters();
    }

    /// Waits until the log has accepted every index before `end`.
    pub(crate) async fn reaches(&self, end: u64) {
        wait_until(&self.changed, || self.get() >= end).await;
    }
}

/// Returns the index that follows `last`.
pub(crate) fn end_of(last: Option<LogId>) -> u64 {
    last.map_or(0, |last| last.index.saturating_add(1))
}
