//! Checks of peers' messages against the protocol.
//!
//! openraft asserts that no message contradicts itself, so one faulty member could stop every
//! other. Such a message is refused here, before openraft sees it, like one that does not decode.
//! A message is checked against itself, against its sender, and against what this replica knows to
//! be committed. A member that lies without contradicting any of these can still do harm: Raft
//! trusts its members.

use std::cmp::Ordering;

use aspen_core::NodeId;
use openraft::raft::AppendError;

use crate::adapter::types::{AppendRequest, AppendResult, LeaderId, LogId, SnapshotMeta, Vote};
use crate::adapter::wire::Malformed;
use crate::peers::message::AppendReply;

/// The largest term in a message. Terms grow by one per election, so that none gets near it; a
/// larger one would leave no room for later terms.
const TERM_MAX: u64 = 1 << 62;

/// The largest log index in a message: a million entries a second reach it in 146,000 years.
const LOG_INDEX_MAX: u64 = 1 << 62;

type CheckResult = Result<(), Malformed>;

/// A message names its sender's vote, and does not come from its receiver.
pub(crate) fn check_sender(vote: &Vote, from: NodeId, me: NodeId) -> CheckResult {
    let (term, node) = (vote.leader_id.term, NodeId::new(vote.leader_id.node_id));
    ensure(term <= TERM_MAX, || format!("term {term} exceeds TERM_MAX"))?;
    ensure(node == from, || format!("{from} sent a vote that belongs to {node}"))?;
    ensure(node != me, || "the sender is also the receiver".to_owned())
}

/// Entries and a commit that one log can hold, sent under a vote that a quorum granted.
pub(crate) fn check_append(request: &AppendRequest) -> CheckResult {
    let AppendRequest { vote, prev_log_id: previous, leader_commit, entries } = request;
    ensure(vote.committed, || "entries were sent by a candidate".to_owned())?;
    let mut last = *previous;
    for entry in entries {
        ensure(follows(entry.log_id, last), || {
            format!("entry {} does not follow the previous entry", entry.log_id)
        })?;
        last = Some(entry.log_id);
    }
    check_log_id(last, vote)?;
    check_log_id(*leader_commit, vote)?;
    let committed = *leader_commit;
    let of_the_log = entries.iter().map(|entry| entry.log_id).chain(*previous);
    ensure(agree_all(committed, of_the_log), || {
        "the commit position belongs to another log".to_owned()
    })
}

/// A leader's log agrees with what this replica knows to be committed. An earlier leader than the
/// known one is not checked, since it may lack committed entries: its vote is refused later.
pub(crate) fn check_committed(request: &AppendRequest, known: KnownCommit) -> CheckResult {
    if request.vote < known.vote {
        return Ok(());
    }
    let of_the_log = request.entries.iter().map(|entry| entry.log_id).chain(request.prev_log_id);
    let agrees = agree_all(known.committed_under(&request.vote), of_the_log);
    ensure(agrees, || "it contradicts what is committed".to_owned())
}

/// A snapshot that the leader of this vote can have.
pub(crate) fn check_snapshot(vote: &Vote, meta: &SnapshotMeta, known: KnownCommit) -> CheckResult {
    ensure(vote.committed, || "a snapshot was sent by a candidate".to_owned())?;
    check_log_id(meta.last_log_id, vote)?;
    let membership = meta.last_membership.log_id();
    let covered = *membership <= meta.last_log_id
        && membership.map(|id| id.index) <= meta.last_log_id.map(|id| id.index);
    ensure(covered, || "a snapshot's membership is newer than its last entry".to_owned())?;
    if *vote < known.vote {
        return Ok(());
    }
    let agrees = agree_all(known.committed_under(vote), meta.last_log_id);
    ensure(agrees, || "a snapshot contradicts what is committed".to_owned())
}

/// A candidate's question: it asks for a vote that is not granted yet, and has no entries of later
/// leaders.
pub(crate) fn check_candidate(vote: &Vote, last_log: Option<LogId>) -> CheckResult {
    ensure(!vote.committed, || "a candidate requested a vote that is already granted".to_owned())?;
    check_log_id(last_log, vote)
}

/// A vote that a peer answers with: any other node's, or mine up to the one I sent.
pub(crate) fn check_answered_vote(answered: &Vote, sent: &Vote) -> CheckResult {
    let LeaderId { term, node_id } = answered.leader_id;
    ensure(term <= TERM_MAX, || format!("term {term} exceeds TERM_MAX"))?;
    let knows_better = node_id == sent.leader_id.node_id && answered.leader_id > sent.leader_id;
    ensure(!knows_better, || format!("it responded with this node's own vote from term {term}"))
}

/// An answer to an append that was about the entries in `(previous, last]`. Returns it in
/// openraft's terms.
pub(crate) fn check_answer(
    reply: &AppendReply,
    vote: &Vote,
    (previous, last): (Option<LogId>, Option<LogId>),
) -> Result<AppendResult, Malformed> {
    match *reply {
        AppendReply::Success => Ok(Ok(last)),
        AppendReply::Partial(upto) => {
            let upto = upto.map(LogId::from);
            ensure(previous <= upto && upto <= last, || {
                "it acknowledged entries that were not sent".to_owned()
            })?;
            Ok(Ok(upto))
        }
        AppendReply::Conflict => match previous {
            Some(log_id) => Ok(Err(AppendError::Conflict { log_id, hint: None })),
            None => Err(Malformed("it reported a conflict at the start of the log".to_owned())),
        },
        AppendReply::HigherVote(answered) => {
            let answered = answered.into();
            check_answered_vote(&answered, vote)?;
            Ok(Err(AppendError::HigherVote(answered)))
        }
    }
}

/// The vote and the last committed entry that this replica knows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KnownCommit {
    pub(crate) vote: Vote,
    pub(crate) committed: Option<LogId>,
}

impl KnownCommit {
    /// The committed entry that the leader of a vote must hold.
    fn committed_under(&self, vote: &Vote) -> Option<LogId> {
        self.committed.filter(|committed| committed.leader_id <= vote.leader_id)
    }
}

/// No entry is of a later leader than the one that sends it.
fn check_log_id(id: Option<LogId>, vote: &Vote) -> CheckResult {
    let Some(id) = id else { return Ok(()) };
    ensure(id.index <= LOG_INDEX_MAX, || format!("{id} exceeds LOG_INDEX_MAX"))?;
    ensure(id.leader_id <= vote.leader_id, || format!("{id} is from a leader later than {vote}"))
}

/// Whether an entry can come right after another, or at the log's beginning.
fn follows(id: LogId, previous: Option<LogId>) -> bool {
    let index = previous.map_or(Some(0), |previous| previous.index.checked_add(1));
    Some(id.index) == index && previous.is_none_or(|previous| previous.leader_id <= id.leader_id)
}

/// Whether one log can hold `id` and each of the others: later entries are of the same leader or a
/// later one, and one place holds one entry.
fn agree_all(id: Option<LogId>, others: impl IntoIterator<Item = LogId>) -> bool {
    let agrees = |other: LogId| {
        id.is_none_or(|id| match id.index.cmp(&other.index) {
            Ordering::Less => id.leader_id <= other.leader_id,
            Ordering::Equal => id.leader_id == other.leader_id,
            Ordering::Greater => id.leader_id >= other.leader_id,
        })
    };
    others.into_iter().all(agrees)
}

fn ensure(holds: bool, problem: impl FnOnce() -> String) -> CheckResult {
    if holds { Ok(()) } else { Err(Malformed(problem())) }
}

#[cfg(test)]
mod tests;
