//! A transaction's turn among its contenders; see [`aspen_core::turn`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::turn::{Claim, ClaimGuard, Footprint, Grant, HOLD_MS_MAX, Turns};
use aspen_core::{KeyValueStore, ReadConflict, Revision, ShardId, TransactionId, runtime};
use futures_util::future::join_all;

use crate::commit::Commit;
use crate::stored_reads::Prefetched;
use crate::{RunOptions, Transaction};

/// Cross-shard transactions meet in the first responsive queue of this many shards. Each takes a
/// single turn, so nobody holds one while waiting for another, and there is no deadlock.
const SHARED_QUEUES: u16 = 3;

/// A claim lasts this long, plus [`HOLD_PER_CLOSURE`] times as long as the closure last took. That
/// covers two attempts and their commits. Others wait as long for a client that has died.
const HOLD_BASE: Duration = Duration::from_millis(250);
const HOLD_PER_CLOSURE: u32 = 8;

/// A turn that is held. It ends when it is dropped.
pub(crate) struct Turn {
    id: TransactionId,
    hold_ms: u64,
    /// The store with the shards that the claims were made in.
    store: Arc<dyn KeyValueStore>,
    guards: BTreeMap<ShardId, ClaimGuard>,
    /// Whether the attempt that asked for the turn can no longer commit, or probably cannot.
    is_outdated: bool,
    prefetched: Option<Prefetched>,
    /// The attempts that have begun in this turn.
    attempts: u32,
    protected: BTreeMap<ShardId, Footprint>,
    has_lost_protected: bool,
}

/// Returns the queue for a commit, if its store has one.
pub(crate) fn queue_of(commit: &Commit) -> Option<(ShardId, &dyn Turns)> {
    if runtime::planted("no-turns") {
        return None;
    }
    let first = *commit.parts.keys().next()?;
    let queue = |shard| Some((shard, commit.store.turns(shard)?));
    let shared = if commit.parts.len() == 1 { 0 } else { first.get().min(SHARED_QUEUES) };
    let mut shared = (0..shared).map(ShardId::new).filter_map(queue);
    shared
        .find(|(_, turns)| turns.is_responsive() || runtime::planted("turns-wait-for-shard-0"))
        .or_else(|| queue(first))
}

impl Turn {
    /// Waits for a turn on the keys of an attempt whose closure ran for `closure_time`. Of two
    /// protected transactions, the one with the earlier `begun_ms` commits first.
    pub(crate) async fn take(
        commit: &Commit,
        begun_ms: u64,
        closure_time: Duration,
    ) -> Option<Self> {
        let (shard, queue) = queue_of(commit)?;
        let id = TransactionId { begun_ms, nonce: runtime::random_bytes() };
        let guard = queue.open_claim(id)?;
        let hold = HOLD_BASE + closure_time * HOLD_PER_CLOSURE;
        let hold_ms = u64::try_from(hold.as_millis()).unwrap_or(u64::MAX).min(HOLD_MS_MAX);
        let footprint = Footprint::of(commit.parts.values());
        let keys = footprint.read_keys().to_vec();
        let claim = Claim { id, footprint, hold_ms };
        let is_own =
            commit.parts.contains_key(&shard) || runtime::planted("turns-wait-for-shard-0");
        let taking = if is_own { queue.take(claim) } else { queue.take_while_responsive(claim) };
        let Grant { waits, values } = taking.await?;
        // An attempt on one shard makes no lease reads. Its read revision was therefore current
        // during this run, and so was any later one.
        let is_one_shard = commit.parts.len() == 1 && commit.read_revisions.len() == 1;
        let read_revision = commit.read_revisions.get(&shard).filter(|_| is_one_shard);
        let prefetched = values
            .filter(|reply| read_revision.is_some_and(|read| reply.revision >= *read))
            .filter(|reply| reply.values.len() == keys.len())
            .map(|reply| Prefetched {
                shard,
                revision: reply.revision,
                values: keys.into_iter().zip(reply.values).collect(),
            });
        let has_changed = prefetched.as_ref().is_some_and(|values| contradicts(values, commit));
        Some(Self {
            id,
            hold_ms,
            store: commit.store.clone(),
            guards: BTreeMap::from([(shard, guard)]),
            is_outdated: waits > 0 || has_changed,
            prefetched,
            attempts: 0,
            protected: BTreeMap::new(),
            has_lost_protected: false,
        })
    }

    pub(crate) fn is_outdated(&self) -> bool {
        self.is_outdated
    }

    pub(crate) fn is_protected(&self) -> bool {
        !self.protected.is_empty()
    }

    /// Begins an attempt in this turn.
    pub(crate) fn begin(&mut self, options: &RunOptions) -> Transaction {
        self.attempts += 1;
        Transaction::new(self.store.clone(), options, self.prefetched.take())
    }

    /// Prepares another attempt after one has lost a conflict. Returns false if there is nothing
    /// more that the turn can do.
    pub(crate) async fn escalate(&mut self, lost: &Commit) -> bool {
        if self.is_protected() {
            // An older protected transaction has probably just committed, so this one is next.
            return !std::mem::replace(&mut self.has_lost_protected, true);
        }
        self.prefetched = None;
        // An attempt that began before the turn says nothing about other writers.
        if self.attempts > 0 {
            self.protect(lost).await;
        }
        true
    }

    /// Has each shard protect its part of a commit, unless it already does. The shards recognize
    /// the commit by that footprint.
    pub(crate) async fn protect(&mut self, commit: &Commit) {
        let mut requests = Vec::new();
        for (shard, part) in &commit.parts {
            let footprint = Footprint::of(std::iter::once(part));
            if self.protected.get(shard) == Some(&footprint) {
                continue;
            }
            self.protected.insert(*shard, footprint.clone());
            let Some(turns) = self.store.turns(*shard) else { continue };
            if !self.guards.contains_key(shard) {
                let Some(guard) = turns.open_claim(self.id) else { continue };
                self.guards.insert(*shard, guard);
            }
            requests.push(turns.protect(Claim { id: self.id, footprint, hold_ms: self.hold_ms }));
        }
        join_all(requests).await;
    }
}

/// Returns whether a key that a commit has read is known to have changed.
fn contradicts(prefetched: &Prefetched, commit: &Commit) -> bool {
    let mut reads = commit.parts.values().flat_map(|part| &part.read_conflicts);
    reads.any(|read| {
        let ReadConflict::Key { key, expected } = read else { return false };
        prefetched.values.get(key).is_some_and(|found| {
            found.as_ref().map_or(Revision::ZERO, |entry| entry.mod_revision) != *expected
        })
    })
}
