//! The coordinator of transactions over several shards.

use std::collections::BTreeMap;
use std::future::ready;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::{
    Applied, CommitHints, CommitReply, CommitStep, KeyRange, LOCK_MS_MAX, LockHeld,
    OperationResult, Participant, Rejection, Resolution, Revision, ShardId, Transaction,
    TransactionId, WriteError, WriteFailure, runtime, wording,
};
use aspen_sharding::SHARDS_ASKED_MAX;
use futures_util::future::join;
use futures_util::stream::{self, StreamExt};
use parking_lot::Mutex;
use tracing::Instrument;

use super::CommitOptions;
use super::finisher::Finisher;
use super::lock_renewal::while_renewing;
use super::lock_wait::{LockWait, lock_of};
use super::resolver::{Resolver, unexpected_reply};
use super::shards::write_error_in;
use super::unlogged_reads::UnloggedReads;
use crate::error::has_lost_session;

/// A smaller transaction crosses even a slow link within the default lock timeout.
pub(super) const SLOW_COMMIT_BYTES_MIN: usize = 128 * 1024;

/// A transaction's part in each shard, and the deciding shard.
#[derive(Clone)]
pub(super) struct Parts {
    pub(super) deciding_shard: ShardId,
    pub(super) parts: BTreeMap<ShardId, Transaction>,
}

impl Parts {
    pub(super) fn len_bytes(&self) -> usize {
        self.parts.values().map(Transaction::len_bytes).sum()
    }
}

/// How long a commit keeps trying while it meets locks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Patience {
    /// For [`CommitOptions::wait_ms`].
    Full,
    /// Once more. The caller would rather wait for its turn than add to the contention.
    Low,
}

/// The results of the operations, by shard.
pub(super) type Results = BTreeMap<ShardId, Vec<OperationResult>>;

/// Coordinates transactions over a participant for each shard.
pub(super) struct Coordinator<S: ?Sized> {
    resolver: Resolver<S>,
    pub(super) finisher: Finisher<S>,
    options: CommitOptions,
    /// The highest floor that each shard has reported. It refuses to decide transactions that began
    /// at or before it. Another shard's floor is not used, because it may lie in the future.
    floors_ms: Arc<Mutex<BTreeMap<ShardId, u64>>>,
}

impl<S: ?Sized> Clone for Coordinator<S> {
    fn clone(&self) -> Self {
        Self {
            resolver: self.resolver.clone(),
            finisher: self.finisher.clone(),
            options: self.options.clone(),
            floors_ms: self.floors_ms.clone(),
        }
    }
}

/// The reason why an attempt to commit failed.
pub(super) enum CommitFailure {
    /// A shard refused because another transaction holds a lock there.
    Held(ShardId, LockHeld),
    /// Another client aborted the transaction, or an answer was lost: another attempt may succeed.
    Aborted(WriteError),
    /// Another attempt at the same transaction would fail too.
    Final(WriteError),
    /// A shard could not validate its reads, so the next attempt must prepare it.
    NotValidated,
}

impl CommitFailure {
    pub(super) fn new(shard: ShardId, error: WriteError) -> Self {
        match (lock_of(&error), &error.failure) {
            (Some(held), _) => Self::Held(shard, held.clone()),
            (None, WriteFailure::Rejected(Rejection::Aborted { .. })) => Self::Aborted(error),
            _ => Self::Final(write_error_in(shard, error)),
        }
    }

    /// A failed prepare has written nothing, whether it has arrived or not: nothing is decided.
    fn of_prepare(shard: ShardId, error: WriteError) -> Self {
        if matches!(&error.failure, WriteFailure::Rejected(why) if wording::is_decided_here(why)) {
            // Another client's abort reached the deciding shard before the prepare.
            return Self::Aborted(WriteError::not_applied(Rejection::Aborted { floor_ms: 0 }));
        }
        // When the results were dropped, the shard is prepared, but the results of the operations
        // are lost.
        match is_dropped_result(&error) || has_lost_session(&error) {
            true => Self::of_lost_answer(shard),
            false => Self::new(shard, WriteError { applied: Applied::No, ..error }),
        }
    }

    /// The transaction itself is valid: another attempt may get its answers.
    fn of_lost_answer(shard: ShardId) -> Self {
        let lost = WriteFailure::Timeout(format!("the response from shard {shard} was lost"));
        Self::Aborted(WriteError::not_applied(lost))
    }
}

impl<S: Participant + ?Sized + 'static> Coordinator<S> {
    pub(super) fn new(resolver: Resolver<S>) -> Self {
        let finisher = Finisher::new(resolver.clone());
        Self { resolver, finisher, options: CommitOptions::default(), floors_ms: Arc::default() }
    }

    /// Returns the same coordinator with other options.
    pub(super) fn with(&self, options: CommitOptions) -> Self {
        Self { options, ..self.clone() }
    }

    pub(super) fn options(&self) -> &CommitOptions {
        &self.options
    }

    /// Commits a transaction over several shards; tries again while it meets locks.
    ///
    /// # Errors
    /// As every write. A failed prepare has written nothing; the outcome of a decide whose answer
    /// was lost is looked up.
    pub(super) async fn commit(
        &self,
        parts: &Parts,
        hints: &CommitHints,
    ) -> Result<Results, WriteError> {
        let (mut lock_wait, mut has_met_lock) = (LockWait::new(&self.options), false);
        let mut unlogged = UnloggedReads::of(parts, hints).map(Arc::new);
        let shared = Arc::new(parts.clone());
        let mut long_lock_ms = None;
        loop {
            let (began, lock_ms) = (runtime::now(), long_lock_ms.unwrap_or(self.options.lock_ms));
            let attempt = self.clone().spawn_attempt(shared.clone(), unlogged.clone(), lock_ms);
            let (again, error) = match attempt.await {
                Ok(results) => return Ok(results),
                Err(CommitFailure::NotValidated) => {
                    unlogged = None;
                    continue;
                }
                Err(CommitFailure::Final(error)) => return Err(error),
                Err(CommitFailure::Aborted(error)) if long_lock_ms.is_none() => {
                    long_lock_ms = self.lock_ms_for_slow_link(parts, runtime::elapsed(began)).await;
                    (long_lock_ms.is_some() || lock_wait.pause().await, error)
                }
                Err(CommitFailure::Aborted(error)) => (lock_wait.pause().await, error),
                Err(CommitFailure::Held(shard, held)) => {
                    let again = !(hints.gives_up_early && has_met_lock)
                        && lock_wait.wait(&self.resolver, shard, &held).await;
                    has_met_lock = true;
                    (again, WriteError::not_applied(Rejection::LockHeld(held)))
                }
            };
            if !again {
                return Err(error);
            }
        }
    }

    /// Returns a longer lock timeout if a large transaction was aborted despite its renewals, as
    /// by a snapshot. The first attempt does not ask for it, because a coordinator that
    /// dies blocks others for that long.
    async fn lock_ms_for_slow_link(&self, parts: &Parts, took: Duration) -> Option<u64> {
        let bytes = parts.len_bytes();
        if bytes < SLOW_COMMIT_BYTES_MIN || took < Duration::from_millis(self.options.lock_ms) {
            return None;
        }
        // Nodes refuse long locks from a scoped ticket.
        let scope = self.resolver.shard(parts.deciding_shard).ok()?.readable_keys().await.ok()?;
        (scope == KeyRange::all().into()).then(|| (2 * took.as_millis() as u64).min(LOCK_MS_MAX))
    }

    /// Runs an attempt as a task, so that it leaves no locks behind if its caller is dropped.
    async fn spawn_attempt(
        self,
        parts: Arc<Parts>,
        unlogged: Option<Arc<UnloggedReads>>,
        lock_ms: u64,
    ) -> Result<Results, CommitFailure> {
        let attempt = async move { self.attempt(&parts, unlogged.as_deref(), lock_ms).await };
        // Lets a simulation drop the attempt too, as if the client had died.
        if runtime::buggify("commit-ends-with-caller") {
            return attempt.await;
        }
        runtime::spawn(attempt.in_current_span()).await.unwrap_or_else(|error| {
            let failure = WriteFailure::Unavailable(format!("the commit was interrupted: {error}"));
            Err(CommitFailure::Final(WriteError::maybe_applied(failure)))
        })
    }

    async fn attempt(
        &self,
        parts: &Parts,
        unlogged: Option<&UnloggedReads>,
        lock_ms: u64,
    ) -> Result<Results, CommitFailure> {
        let id = self.new_id(parts.deciding_shard);
        let locks_all_writes = unlogged.is_some() && !runtime::planted("deciding-shard-unlocked");
        let mut participants: Vec<ShardId> = parts.parts.keys().copied().collect();
        participants.retain(|shard| locks_all_writes || *shard != parts.deciding_shard);
        let mut locked = participants.clone();
        locked.retain(|shard| !unlogged.is_some_and(|reads| reads.include(*shard)));
        if locks_all_writes {
            participants.clone_from(&locked);
        }
        let (results, answer) = {
            let steps = pin!(async {
                let results = self.prepare(id, parts, &locked, lock_ms).await?;
                if let Some(reads) = unlogged
                    && let Err(failure) = reads.validate(&self.resolver).await
                {
                    self.release(id, locked).await;
                    return Err(failure);
                }
                Ok((results, self.decide(id, parts, &participants).await))
            });
            while_renewing(&self.resolver, id, parts, steps).await?
        };
        // Further renewals would hold off the abort that resolves a lost decide.
        self.conclude(id, parts.deciding_shard, participants, results, answer).await
    }

    pub(super) fn new_id(&self, deciding_shard: ShardId) -> TransactionId {
        let floor_ms = self.floors_ms.lock().get(&deciding_shard).copied().unwrap_or_default();
        let begun_ms = self.resolver.cluster_time_ms().max(floor_ms.saturating_add(1));
        TransactionId { begun_ms, nonce: runtime::random_bytes() }
    }

    /// Prepares every participant, in parallel. The first refusal ends the attempt: the locks are
    /// released without waiting for the other answers.
    async fn prepare(
        &self,
        id: TransactionId,
        parts: &Parts,
        participants: &[ShardId],
        lock_ms: u64,
    ) -> Result<Results, CommitFailure> {
        let deciding_shard = parts.deciding_shard;
        let mut requests = Vec::with_capacity(parts.parts.len());
        for (shard, part) in parts.parts.iter().filter(|(shard, _)| participants.contains(shard)) {
            let transaction = part.clone();
            let step =
                CommitStep::Prepare { id, coordinator: deciding_shard, lock_ms, transaction };
            requests.push(prepare_one(self.resolver.clone(), *shard, step));
        }
        let mut answers = stream::iter(requests).buffer_unordered(SHARDS_ASKED_MAX);
        let mut prepared = Results::new();
        while let Some((shard, answer)) = answers.next().await {
            match answer {
                Ok(results) => drop(prepared.insert(shard, results)),
                Err(_) if runtime::planted("decide-unprepared") => {}
                Err(error) => {
                    let refusal = (shard, Err(error.clone()));
                    let late = stream::iter([refusal]).chain(answers);
                    let late =
                        late.filter_map(|(shard, answer)| ready(maybe_prepared(shard, &answer)));
                    let known = prepared.into_keys().collect();
                    join(self.release(id, known), self.finisher.abort(id, late)).await;
                    return Err(CommitFailure::of_prepare(shard, error));
                }
            }
        }
        Ok(prepared)
    }

    /// Releases the locks of prepared participants.
    async fn release(&self, id: TransactionId, prepared: Vec<ShardId>) {
        if let Err(error) = self.resolver.finish_each(id, &prepared, false).await {
            tracing::debug!(%id, %error, "locks are left for others to release");
        }
    }

    /// Sends the decide, which is the commit point. From here on only the deciding shard's record
    /// says whether the transaction has committed.
    async fn decide(
        &self,
        id: TransactionId,
        parts: &Parts,
        participants: &[ShardId],
    ) -> Result<CommitReply, WriteError> {
        debug_assert!(participants.iter().all(|shard| parts.parts.contains_key(shard)));
        let deciding_shard = parts.deciding_shard;
        let unprepared =
            parts.parts.get(&deciding_shard).filter(|_| !participants.contains(&deciding_shard));
        let step = CommitStep::Decide {
            id,
            coordinator: deciding_shard,
            participants: participants.to_vec(),
            lock_ms: self.options.lock_ms,
            transaction: unprepared.cloned().unwrap_or_default(),
        };
        self.resolver.shard(deciding_shard)?.commit_step(step).await
    }

    /// Finishes the transaction according to the answer to its decide.
    async fn conclude(
        &self,
        id: TransactionId,
        deciding_shard: ShardId,
        mut participants: Vec<ShardId>,
        mut results: Results,
        answer: Result<CommitReply, WriteError>,
    ) -> Result<Results, CommitFailure> {
        let own = match answer {
            Ok(CommitReply::Decided(outcome)) => Some(outcome.results),
            Ok(CommitReply::Resolved(Resolution::Committed { .. })) => None,
            Ok(other) => return Err(CommitFailure::Final(unexpected_reply(&other))),
            Err(error) if is_dropped_result(&error) => None,
            Err(error) if error.applied == Applied::No => {
                self.learn_floor(deciding_shard, &error);
                self.release(id, participants).await;
                return Err(CommitFailure::new(deciding_shard, error));
            }
            Err(error) => {
                self.resolve_lost_decide(id, deciding_shard, &participants, error).await?
            }
        };
        participants.retain(|shard| *shard != deciding_shard);
        self.finisher.commit(id, deciding_shard, participants).await;
        match results.remove(&deciding_shard).or(own) {
            Some(own) => {
                results.insert(deciding_shard, own);
                Ok(results)
            }
            None => Err(CommitFailure::Final(result_dropped())),
        }
    }

    /// Resolves a transaction whose decide got no answer: it is aborted unless it has committed.
    /// If it has, its results are lost, and this returns `None`.
    async fn resolve_lost_decide(
        &self,
        id: TransactionId,
        deciding_shard: ShardId,
        participants: &[ShardId],
        lost: WriteError,
    ) -> Result<Option<Vec<OperationResult>>, CommitFailure> {
        let mut lock_wait = LockWait::new(&self.options);
        loop {
            match self.resolver.outcome(deciding_shard, id, true).await {
                Ok(Resolution::Committed { .. }) => return Ok(None),
                Ok(Resolution::Aborted) => {
                    self.release(id, participants.to_vec()).await;
                    return Err(match has_lost_session(&lost) {
                        true => CommitFailure::of_lost_answer(deciding_shard),
                        false => CommitFailure::Final(WriteError { applied: Applied::No, ..lost }),
                    });
                }
                // It may have committed long ago.
                Ok(Resolution::Unknown) => return Err(CommitFailure::Final(lost)),
                Ok(Resolution::Undecided) | Err(_) => {}
            }
            if !lock_wait.pause().await {
                return Err(CommitFailure::Final(lost));
            }
        }
    }

    fn learn_floor(&self, shard: ShardId, error: &WriteError) {
        if let WriteFailure::Rejected(Rejection::Aborted { floor_ms }) = &error.failure {
            let mut floors_ms = self.floors_ms.lock();
            let known_ms = floors_ms.entry(shard).or_default();
            *known_ms = (*known_ms).max(*floor_ms);
        }
    }
}

async fn prepare_one<S: Participant + ?Sized>(
    resolver: Resolver<S>,
    shard: ShardId,
    step: CommitStep,
) -> (ShardId, Result<Vec<OperationResult>, WriteError>) {
    let answer = async {
        match resolver.shard(shard)?.commit_step(step).await? {
            CommitReply::Prepared { results } => Ok(results),
            other => Err(unexpected_reply(&other)),
        }
    };
    (shard, answer.await)
}

/// The shard, if it is or may be prepared.
fn maybe_prepared<T>(shard: ShardId, answer: &Result<T, WriteError>) -> Option<ShardId> {
    let may_be = |error: &WriteError| error.applied == Applied::Maybe || is_dropped_result(error);
    answer.as_ref().err().is_none_or(may_be).then_some(shard)
}

/// Whether the write was applied and only its results were too large to keep for a retry.
pub(super) fn is_dropped_result(error: &WriteError) -> bool {
    matches!(error.failure, WriteFailure::Rejected(Rejection::ResultDropped { .. }))
}

/// The error of a committed transaction whose results are lost.
fn result_dropped() -> WriteError {
    let revision = Revision::OF_SEVERAL_SHARDS;
    WriteError::maybe_applied(Rejection::ResultDropped { revision })
}
