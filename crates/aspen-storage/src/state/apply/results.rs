//! The counted size of replies, and the limit on what a transaction may read.

use aspen_core::{
    CommitReply, InvalidRequest, KeyValue, OperationResult, Rejection, Reply, Resolution,
    SCAN_BYTES_MAX, SCAN_RESULTS_MAX,
};

/// The size of any reply or entry beside keys and values: its counters, at their longest.
const COUNTERS_BYTES: usize = 48;

/// The size of an operation's result beside an entry: two counters, at their longest.
const RESULT_BYTES: usize = 24;

/// The counted size of a kept reply, in bytes. An upper bound of its encoding that costs no
/// encoding. It decides what a session drops, so it is part of the replicated semantics: it never
/// changes.
pub(in crate::state) fn reply_len_bytes(reply: &Reply) -> u64 {
    let content = match reply {
        Reply::Transaction(outcome) => outcome.results.iter().map(result_len_bytes).sum(),
        Reply::Rejected(Rejection::Conflict(conflict)) => {
            let range = conflict.range.as_ref();
            let bounds = range.map_or(0, |range| range.len_bytes());
            conflict.key.as_bytes().len() + bounds
        }
        Reply::Rejected(Rejection::Invalid(detail)) => detail.len(),
        Reply::Commit(reply) => commit_len_bytes(reply),
        Reply::SessionOpen
        | Reply::Compacted { .. }
        | Reply::LeaseGranted { .. }
        | Reply::LeaseRevoked { .. }
        | Reply::LeasesExpired { .. }
        | Reply::RevisionPinned { .. }
        | Reply::Loaded { .. }
        | Reply::Rejected(_) => 0,
    };
    (COUNTERS_BYTES + content) as u64
}

fn commit_len_bytes(reply: &CommitReply) -> usize {
    match reply {
        CommitReply::Prepared { results } => results.iter().map(result_len_bytes).sum(),
        CommitReply::Decided(outcome) => outcome.results.iter().map(result_len_bytes).sum(),
        CommitReply::Resolved(Resolution::Committed { participants }) => 3 * participants.len(),
        CommitReply::Resolved(_) | CommitReply::Finished { .. } | CommitReply::Forgotten => 0,
    }
}

fn result_len_bytes(result: &OperationResult) -> usize {
    let content = match result {
        OperationResult::Put { .. } | OperationResult::Deleted { .. } => 0,
        OperationResult::Get(found) => {
            found.as_ref().map_or(0, |entry| COUNTERS_BYTES + entry.len_bytes())
        }
        OperationResult::Scan { entries, .. } => {
            entries.iter().map(|entry| COUNTERS_BYTES + entry.len_bytes()).sum()
        }
    };
    RESULT_BYTES + content
}

/// How much a transaction has read so far: together no more than a scan page may hold, so that its
/// reply fits a message.
#[derive(Default)]
pub(super) struct ReadBudget {
    results: usize,
    bytes: usize,
}

impl ReadBudget {
    /// Counts one result; an error when it is one too many.
    pub(super) fn charge(&mut self, entry: &KeyValue) -> Result<(), InvalidRequest> {
        self.results += 1;
        self.bytes += entry.len_bytes();
        InvalidRequest::check_limit("SCAN_RESULTS_MAX", SCAN_RESULTS_MAX as usize, self.results)?;
        InvalidRequest::check_limit("SCAN_BYTES_MAX", SCAN_BYTES_MAX, self.bytes)
    }
}
