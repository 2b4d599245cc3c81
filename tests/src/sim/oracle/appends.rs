//! Appends that a replica does not wait for.

use std::collections::BTreeMap;

use super::{Judgement, Replica};
use crate::check::Violation;

/// What a peer hears is durable: no answer leaves before all that had begun to be written when the
/// question came (Raft paper, section 5: servers answer after they have updated stable storage).
const DURABLE: &str = "what is answered is durable";

#[derive(Clone, Copy, Default)]
struct Counts {
    begun: u64,
    ended: u64,
}

/// How many appends had begun when a request came, and in which opening of the log. A rebuild
/// reopens the log while the old replica may still answer.
#[derive(Clone, Copy)]
pub struct BegunAppends {
    opening: u64,
    begun: u64,
}

/// How many appends each replica has begun and ended, for each time that its log was opened.
#[derive(Default)]
pub(super) struct Appends {
    openings: BTreeMap<Replica, u64>,
    counts: BTreeMap<(Replica, u64), Counts>,
}

impl Appends {
    pub(super) fn opened(&mut self, replica: Replica) {
        *self.openings.entry(replica).or_default() += 1;
    }

    fn opening(&self, replica: Replica) -> u64 {
        self.openings.get(&replica).copied().unwrap_or(0)
    }

    pub(super) fn begins(&mut self, replica: Replica) {
        self.counts.entry((replica, self.opening(replica))).or_default().begun += 1;
    }

    pub(super) fn ends(&mut self, replica: Replica) {
        self.counts.entry((replica, self.opening(replica))).or_default().ended += 1;
    }

    pub(super) fn begun(&self, replica: Replica) -> BegunAppends {
        let opening = self.opening(replica);
        let begun = self.counts.get(&(replica, opening)).map_or(0, |counts| counts.begun);
        BegunAppends { opening, begun }
    }

    /// An answer leaves to a question that came when so many appends had begun.
    pub(super) fn judge_answer(&self, replica: Replica, asked: BegunAppends) -> Judgement {
        let BegunAppends { opening, begun } = asked;
        let ended = self.counts.get(&(replica, opening)).map_or(0, |counts| counts.ended);
        match begun <= ended {
            true => Ok(()),
            false => {
                let detail = format!("{replica}: {begun} appends had begun, {ended} are durable");
                Err(Violation::new(DURABLE, detail))
            }
        }
    }
}
