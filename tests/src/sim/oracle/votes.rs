//! A vote is never taken back.

use std::collections::BTreeMap;

use super::{Judgement, Replica, Vote};
use crate::check::Violation;

/// The promise: a replica's vote only grows, over restarts too (Raft paper, section 5.2). One that
/// forgets a vote may give it twice, and then there are two leaders.
const PROMISE: &str = "a vote is never taken back";

/// The last durable vote of every replica, and the terms in which it stood for leader.
#[derive(Default)]
pub(super) struct Votes {
    last: BTreeMap<Replica, Vote>,
    /// With the last index that any replica had applied then.
    stood: BTreeMap<(Replica, u64), Option<u64>>,
}

impl Votes {
    /// A vote is durable, and some replica has applied all up to `applied`.
    pub(super) fn voted(
        &mut self,
        replica: Replica,
        vote: Vote,
        applied: Option<u64>,
    ) -> Judgement {
        if vote.candidate == replica.node.get() {
            self.stood.entry((replica, vote.term)).or_insert(applied);
        }
        match self.last.insert(replica, vote) {
            Some(earlier) if earlier > vote => {
                let detail = format!("{replica}: {earlier:?}, then {vote:?}");
                Err(Violation::new(PROMISE, detail))
            }
            _ => Ok(()),
        }
    }

    /// A restarted replica found this vote.
    pub(super) fn opened(
        &mut self,
        replica: Replica,
        vote: Option<Vote>,
        applied: Option<u64>,
    ) -> Judgement {
        match (self.last.get(&replica), vote) {
            (Some(earlier), None) => {
                let detail = format!("{replica}: {earlier:?} was lost in a restart");
                Err(Violation::new(PROMISE, detail))
            }
            (_, Some(vote)) => self.voted(replica, vote, applied),
            (None, None) => Ok(()),
        }
    }

    /// The last index that any replica had applied when this one stood for leader in a term.
    pub(super) fn applied_before(&self, replica: Replica, term: u64) -> Option<u64> {
        self.stood.get(&(replica, term)).copied().flatten()
    }

    /// Whether a replica has voted for itself in a term.
    pub(super) fn has_stood(&self, replica: Replica, term: u64) -> bool {
        self.stood.contains_key(&(replica, term))
    }

    pub(super) fn steps_down(&mut self, replica: Replica) {
        if let Some(vote) = self.last.get_mut(&replica) {
            vote.granted &= vote.candidate != replica.node.get();
        }
    }

    /// The term in which a replica leads, as far as it knows.
    pub(super) fn leads(&self, replica: Replica) -> Option<u64> {
        let vote = self.last.get(&replica)?;
        (vote.granted && vote.candidate == replica.node.get()).then_some(vote.term)
    }
}
