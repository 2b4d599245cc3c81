//! The end of a replica's log, including entries that are not durable yet.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use aspen_core::runtime::wait_until;
use aspen_core::{Command, GroupId, InternalCommand, Proposal};
use aspen_storage::state::apply::log_batch;
use openraft::EntryPayload;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::adapter::types::{LogId, RaftEntry};

/// The index after the last entry that the log has accepted. It rises before the entries are
/// acknowledged, which [`crate::health::leaderless`] relies on.
#[derive(Debug, Default)]
pub(crate) struct LogEnd {
    end: AtomicU64,
    changed: Notify,
    /// The latest run of entries that change neither keys nor members. It is kept only for the meta
    /// group, because the entries must be decoded.
    inert: Option<Mutex<Range<u64>>>,
}

impl LogEnd {
    pub(crate) fn new(group: GroupId) -> Self {
        Self { inert: (group == GroupId::META).then(Mutex::default), ..Self::default() }
    }

    /// Must be called before the end rises past these entries.
    pub(crate) fn inspect(&self, entries: &[RaftEntry]) {
        let Some(mut run) = self.inert.as_ref().map(Mutex::lock) else { return };
        for entry in entries.iter().filter(|entry| is_inert(entry)) {
            let index = entry.log_id.index;
            let start = if run.end == index { run.start } else { index };
            *run = start..index + 1;
        }
    }

    pub(crate) fn truncate(&self, from: u64) {
        if let Some(run) = &self.inert {
            *run.lock() = 0..0;
        }
        self.set(self.get().min(from));
    }

    /// Returns the index after the last entry that may change keys or members.
    pub(crate) fn of_changes(&self, applied_end: u64) -> u64 {
        let end = self.get().max(applied_end);
        let run = self.inert.as_ref().map(|run| run.lock().clone());
        run.filter(|run| run.end == end).map_or(end, |run| run.start)
    }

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

/// Returns whether an entry only begins a term, compacts the history or compares the replicas.
fn is_inert(entry: &RaftEntry) -> bool {
    let EntryPayload::Normal(batch) = &entry.payload else {
        return matches!(entry.payload, EntryPayload::Blank);
    };
    let changes_nothing = |Proposal { command, .. }: &Proposal| {
        use InternalCommand::{Barrier, Digest, Dispute};
        matches!(command, Command::Compact { .. })
            || matches!(
                command.internal(),
                Some(Barrier | Digest { .. } | Dispute { is_open: false })
            )
    };
    log_batch::decode(&batch.bytes).is_ok_and(|batch| batch.proposals.iter().all(changes_nothing))
}

/// Returns the index that follows `last`.
pub(crate) fn end_of(last: Option<LogId>) -> u64 {
    last.map_or(0, |last| last.index.saturating_add(1))
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use aspen_core::ClientId;

    use super::*;
    use crate::adapter::types::LeaderId;
    use crate::writes::proposer::encode_batch;

    #[test]
    fn only_inert_entries_at_the_end_are_left_out_of_the_changes() {
        let end = LogEnd::new(GroupId::META);
        let append = |is_change: bool| {
            let command = Command::OpenSession { client: ClientId::new([1; 16]) };
            let mut proposals = vec![InternalCommand::Digest { round: 1 }.into()];
            proposals.extend(is_change.then_some(Proposal { session: None, command }));
            let payload = EntryPayload::Normal(encode_batch(proposals).unwrap());
            let log_id = LogId::new(LeaderId { term: 1, node_id: 1 }, end.get());
            end.inspect(&[RaftEntry { log_id, payload }]);
            end.set(log_id.index + 1);
            end.of_changes(0)
        };
        assert_eq!([true, false, false, true, false].map(append), [1, 1, 1, 4, 4]);
        assert_eq!(end.of_changes(9), 9, "a snapshot may hold changes");
        end.truncate(4);
        assert_eq!(append(true), 5);
    }
}
