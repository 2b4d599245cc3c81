//! The resolution of transactions whose coordinators are gone.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::Arc;

use aspen_core::{
    CommitReply, CommitStep, LockHeld, Participant, Resolution, ShardId, TransactionId, WriteError,
    WriteFailure, runtime,
};
use aspen_sharding::SHARDS_ASKED_MAX;
use futures_util::future::join_all;
use futures_util::stream::{self, StreamExt};

/// How many transactions of one deciding shard are resolved at a time. More of them release their
/// locks sooner; fewer leave more capacity for the shard's other writes.
const RESOLVED_AT_ONCE: usize = 512;

/// Sends the steps that resolve and finish transactions, over a participant for each shard.
pub(super) struct Resolver<S: ?Sized> {
    shards: Arc<[Arc<S>]>,
}

impl<S: ?Sized> Clone for Resolver<S> {
    fn clone(&self) -> Self {
        Self { shards: self.shards.clone() }
    }
}

impl<S: ?Sized> Resolver<S> {
    pub(super) fn new(shards: Arc<[Arc<S>]>) -> Self {
        Self { shards }
    }

    pub(super) fn shards(&self) -> &Arc<[Arc<S>]> {
        &self.shards
    }

    pub(super) fn shard(&self, shard: ShardId) -> Result<&Arc<S>, WriteError> {
        let found = self.shards.get(usize::from(shard.get()));
        found.ok_or_else(|| {
            let detail = format!("there is no shard {shard}");
            WriteError::not_applied(WriteFailure::Bug(detail))
        })
    }
}

impl<S: Participant + ?Sized> Resolver<S> {
    pub(super) fn cluster_time_ms(&self) -> u64 {
        self.shards.first().map_or_else(runtime::unix_time_ms, |shard| shard.cluster_time_ms())
    }

    /// Asks for the outcome of a transaction that holds locks or its record in a shard, and
    /// finishes it there. With `abort`, an undecided transaction is aborted. Returns whether it was
    /// finished, so that it holds nothing there.
    ///
    /// # Errors
    /// When a shard cannot be reached.
    pub(super) async fn resolve(
        &self,
        shard: ShardId,
        held: &LockHeld,
        abort: bool,
    ) -> Result<bool, WriteError> {
        let LockHeld { holder, coordinator: deciding_shard, .. } = *held;
        let commit = match self.outcome(deciding_shard, holder, abort).await? {
            // Here it holds only its record, which goes once every participant has finished.
            Resolution::Committed { participants } if shard == deciding_shard => {
                self.finish_all(holder, deciding_shard, &participants).await?;
                return Ok(true);
            }
            // When every participant has finished, none is listed: this lock is that of a prepare
            // that was delivered twice.
            Resolution::Committed { participants } => participants.contains(&shard),
            Resolution::Aborted | Resolution::Unknown => false,
            Resolution::Undecided if runtime::planted("recovery-commits") => true,
            Resolution::Undecided => return Ok(false),
        };
        self.finish(shard, holder, commit).await.map(|()| true)
    }

    /// The outcome of a transaction, from its deciding shard.
    pub(super) async fn outcome(
        &self,
        deciding_shard: ShardId,
        id: TransactionId,
        abort: bool,
    ) -> Result<Resolution, WriteError> {
        let step = CommitStep::Resolve { id, abort };
        match self.shard(deciding_shard)?.commit_step(step).await? {
            CommitReply::Resolved(resolution) => Ok(resolution),
            other => Err(unexpected_reply(&other)),
        }
    }

    /// Finishes a committed transaction at every participant, then has its record forgotten. The
    /// deciding shard keeps the outcome, since the coordinator may still ask for it.
    ///
    /// # Errors
    /// When a shard cannot be reached; the record stays then.
    pub(super) async fn finish_all(
        &self,
        id: TransactionId,
        deciding_shard: ShardId,
        participants: &[ShardId],
    ) -> Result<(), WriteError> {
        self.finish_each(id, participants, true).await?;
        let told = runtime::planted("outcome-forgotten");
        self.shard(deciding_shard)?.commit_step(CommitStep::Forget { id, told }).await.map(drop)
    }

    /// Finishes a transaction at several shards, at all of them even if some fail.
    ///
    /// # Errors
    /// That of one of the shards that failed.
    pub(super) async fn finish_each(
        &self,
        id: TransactionId,
        shards: &[ShardId],
        commit: bool,
    ) -> Result<(), WriteError> {
        let told: Vec<_> = shards.iter().map(|shard| self.finish(*shard, id, commit)).collect();
        let told: Vec<_> = stream::iter(told).buffer_unordered(SHARDS_ASKED_MAX).collect().await;
        told.into_iter().collect()
    }

    pub(super) async fn finish(
        &self,
        shard: ShardId,
        id: TransactionId,
        commit: bool,
    ) -> Result<(), WriteError> {
        let step = CommitStep::Finish { id, commit };
        match self.shard(shard)?.commit_step(step).await? {
            CommitReply::Finished { .. } => Ok(()),
            other => Err(unexpected_reply(&other)),
        }
    }

    /// Resolves transactions that hold locks or records in a shard; returns how many. A deciding
    /// shard that does not answer delays only its own transactions, which are left as they are.
    pub(super) async fn resolve_all(&self, shard: ShardId, held: Vec<LockHeld>) -> usize {
        let mut by_deciding_shard = BTreeMap::<ShardId, Vec<LockHeld>>::new();
        for held in held {
            by_deciding_shard.entry(held.coordinator).or_default().push(held);
        }
        let resolved = by_deciding_shard.into_values().map(|held| self.resolve_some(shard, held));
        join_all(resolved).await.into_iter().sum()
    }

    async fn resolve_some(&self, shard: ShardId, held: Vec<LockHeld>) -> usize {
        let mut requests = Vec::with_capacity(held.len());
        for held in held {
            requests.push(self.resolve_one(shard, held));
        }
        let resolved = stream::iter(requests).buffer_unordered(RESOLVED_AT_ONCE);
        resolved.take_while(|resolved| ready(*resolved)).count().await
    }

    async fn resolve_one(&self, shard: ShardId, held: LockHeld) -> bool {
        let resolved = self.resolve(shard, &held, true).await;
        if let Err(error) = &resolved {
            tracing::debug!(%shard, %held, %error, "not settled yet");
        }
        resolved.is_ok()
    }
}

/// The error for a reply that does not belong to the step that was sent.
pub(super) fn unexpected_reply(reply: &CommitReply) -> WriteError {
    WriteError::maybe_applied(WriteFailure::Bug(format!(
        "unexpected reply to a commit step: {reply:?}"
    )))
}
