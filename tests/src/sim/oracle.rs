//! Watches every replica and remembers the first broken promise.
//!
//! The observers around each node's logs and state machines tell it what happened, at the moment
//! when it happened; it knows what no node knows: the logs of all of them, and what was committed.
//! The promises are those of Figure 3 in Ongaro and Ousterhout, "In Search of an Understandable
//! Consensus Algorithm" (USENIX ATC 2014), and what durability and replication promise beyond them.

mod appends;
mod committed;
pub(super) mod coordinators;
mod digests;
mod leaders;
mod log_id;
mod logs;
mod votes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aspen_core::runtime::watch;
use aspen_core::{GroupId, NodeId};
use parking_lot::Mutex;

pub use committed::Applied;
pub use log_id::{LogId, Vote};
pub use logs::Found;

use self::appends::Appends;
use self::committed::Committed;
use self::digests::Digests;
use self::leaders::{judge_append_only, judge_elected};
use self::logs::Logs;
use self::votes::Votes;
use super::trace;
use crate::check::Violation;

/// One node's replica of one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Replica {
    /// Where it is.
    pub node: NodeId,
    /// Whose it is.
    pub group: GroupId,
}

impl std::fmt::Display for Replica {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "node {}, {}", self.node, self.group)
    }
}

/// Sees what happens on every node at once.
pub struct Oracle {
    known: Mutex<Known>,
    verdict: watch::Sender<Option<Violation>>,
}

#[derive(Default)]
struct Known {
    logs: Logs,
    votes: Votes,
    committed: Committed,
    digests: Digests,
    appends: Appends,
    /// Replicas whose state files a fault has damaged.
    damaged: BTreeSet<Replica>,
    /// Replicas that have reported damage since their state was last opened.
    quarantined: BTreeSet<Replica>,
    /// Replicas whose rebuild has begun at some time.
    rebuilt: BTreeSet<Replica>,
    /// The node that this cluster was recovered from.
    survivor: Option<NodeId>,
    /// The entries that it brought along, whose elections were in another cluster.
    inherited: BTreeMap<GroupId, BTreeSet<LogId>>,
}

type Judgement = Result<(), Violation>;

impl Oracle {
    /// An oracle that has seen nothing.
    pub fn new() -> Arc<Self> {
        Arc::new(Self { known: Mutex::default(), verdict: watch::Sender::new(None) })
    }

    /// Notes that the cluster begins with the logs of a recovered node.
    pub fn inherit_from(&self, survivor: NodeId) {
        self.known.lock().survivor = Some(survivor);
    }

    /// Remembers a broken promise; the first stays.
    pub fn report(&self, violation: Violation) {
        trace::note("violation", violation.to_string());
        self.verdict.send_if_modified(|verdict| {
            let first = verdict.is_none();
            verdict.get_or_insert(violation);
            first
        });
    }

    /// The first broken promise, if there is one.
    pub fn violation(&self) -> Option<Violation> {
        self.verdict.borrow().clone()
    }

    /// Waits for the first broken promise.
    pub async fn first_violation(&self) -> Violation {
        let mut verdict = self.verdict.subscribe();
        let found = verdict.wait_for(Option::is_some).await.map(|found| found.clone());
        match found {
            Ok(Some(violation)) => violation,
            _ => std::future::pending().await,
        }
    }

    fn judge(&self, look: impl FnOnce(&mut Known) -> Judgement) {
        let judgement = look(&mut self.known.lock());
        if let Err(violation) = judgement {
            self.report(violation);
        }
    }

    /// Whether any replica has applied this entry.
    pub fn is_committed(&self, group: GroupId, id: LogId) -> bool {
        self.known.lock().committed.contains(group, id)
    }

    /// A log answered what was never written.
    pub fn altered_log(&self, node: NodeId, what: &str) {
        let detail = format!("node {node}, after a bit flipped: {what}");
        self.report(Violation::new("a damaged log is noticed", detail));
    }

    /// A fault has damaged a replica's state files.
    pub fn damages(&self, replica: Replica) {
        self.known.lock().damaged.insert(replica);
    }

    /// Returns whether a replica has reported damage and has not been opened since.
    pub fn is_quarantined(&self, replica: Replica) -> bool {
        self.known.lock().quarantined.contains(&replica)
    }

    /// Returns whether a rebuild of a replica has ever begun.
    pub fn was_rebuilt(&self, replica: Replica) -> bool {
        self.known.lock().rebuilt.contains(&replica)
    }

    /// A replica reports that its state is damaged.
    pub fn found_damage(&self, replica: Replica, reason: &str) {
        self.known.lock().quarantined.insert(replica);
        self.judge(|known| match known.damaged.contains(&replica) {
            true => Ok(()),
            false => Err(Violation::new("only damage is reported", format!("{replica}: {reason}"))),
        });
    }

    /// A replica is closed for a rebuild, so it no longer leads.
    pub fn rebuilds(&self, replica: Replica) {
        let mut known = self.known.lock();
        known.votes.steps_down(replica);
        known.rebuilt.insert(replica);
    }

    /// A replica opened its log and found this.
    pub fn log_opened(&self, replica: Replica, found: &Found, vote: Option<Vote>) {
        self.judge(|known| {
            known.appends.opened(replica);
            if known.survivor == Some(replica.node) {
                let entries = || found.entries.iter().map(|(id, _)| *id).collect();
                known.inherited.entry(replica.group).or_insert_with(entries);
            }
            let applied = known.committed.last(replica.group);
            known.votes.opened(replica, vote, applied)?;
            known.logs.opened(replica, found)
        });
    }

    /// A replica opened its state, which stands there.
    pub fn state_opened(&self, replica: Replica, applied: Option<LogId>) {
        self.judge(|known| {
            let purged = known.logs.purged(replica);
            known.quarantined.remove(&replica);
            if known.damaged.contains(&replica) {
                // Its last commit may be lost, and a peer's snapshot may be older than it was.
                known.committed.forget_flushed(replica);
            }
            known.committed.opened(replica, applied, purged)
        });
    }

    /// A log begins an append that its replica does not wait for.
    pub fn append_begins(&self, replica: Replica) {
        self.known.lock().appends.begins(replica);
    }

    /// One of those is durable; they come to be in order.
    pub fn append_ends(&self, replica: Replica) {
        self.known.lock().appends.ends(replica);
    }

    /// How many of those a replica has begun.
    pub fn appends_begun(&self, replica: Replica) -> appends::BegunAppends {
        self.known.lock().appends.begun(replica)
    }

    /// A replica answers a peer that asked when so many had begun.
    pub fn answers(&self, replica: Replica, begun: appends::BegunAppends) {
        self.judge(|known| known.appends.judge_answer(replica, begun));
    }

    /// A log says that these entries are durable.
    pub fn appended(&self, replica: Replica, entries: &[(LogId, u64)]) {
        self.judge(|known| {
            for (id, digest) in entries {
                let begins = known.logs.begins_leadership(replica, *id);
                if begins {
                    let applied = known.votes.applied_before(replica, id.term);
                    known.committed.judge_leader(replica, *id, applied, &known.logs)?;
                }
                if !known.inherited.get(&replica.group).is_some_and(|it| it.contains(id)) {
                    judge_elected(replica, *id, &known.votes)?;
                }
                known.logs.appended(replica, *id, *digest)?;
            }
            Ok(())
        });
    }

    /// A log is asked to remove its end.
    pub fn truncates(&self, replica: Replica, from: u64) {
        self.judge(|known| {
            judge_append_only(replica, from, &known.votes)?;
            known.committed.judge_truncation(replica, from, &known.logs)?;
            known.logs.truncates(replica, from);
            Ok(())
        });
    }

    /// It did.
    pub fn truncated(&self, replica: Replica) {
        self.known.lock().logs.truncated(replica);
    }

    /// A log forgets its beginning; the replica's state is durable up to `flushed`.
    pub fn purges(&self, replica: Replica, upto: LogId, flushed: Option<u64>) {
        self.judge(|known| known.logs.purges(replica, upto, flushed));
    }

    /// A log says that this vote is durable.
    pub fn voted(&self, replica: Replica, vote: Vote) {
        self.judge(|known| {
            let applied = known.committed.last(replica.group);
            known.votes.voted(replica, vote, applied)
        });
    }

    /// A replica applied entries.
    pub fn applied(&self, replica: Replica, entries: &[Applied]) {
        self.judge(|known| {
            for entry in entries {
                known.logs.judge_applied(replica, entry.id)?;
                known.committed.applied(replica, *entry)?;
            }
            Ok(())
        });
    }

    /// A digest of all that a replica's state held at a revision.
    pub fn held(&self, replica: Replica, revision: u64, digest: u64) {
        self.judge(|known| known.digests.seen(replica, revision, digest));
    }

    /// A replica's state is durable up to there.
    pub fn flushed(&self, replica: Replica, upto: Option<LogId>) {
        self.known.lock().committed.flushed(replica, upto);
    }

    /// A replica replaced its state by a snapshot.
    pub fn installed(&self, replica: Replica, upto: Option<LogId>) {
        self.judge(|known| known.committed.installed(replica, upto));
    }
}
