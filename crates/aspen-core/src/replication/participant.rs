//! Shards as participants in transactions over several of them.

use std::collections::BTreeMap;

use async_trait::async_trait;

use crate::access::KeySet;
use crate::{
    CommitReply, CommitStep, Key, KeyRange, KeyValue, KeyValueStore, LoadStep, PartsReply,
    PartsRequest, Pins, ReadConflict, ReadError, Rejection, Revision, ScanPage, ScanRequest,
    ShardId, Transaction, TransactionId, WriteError, WriteFailure,
};
use serde::{Deserialize, Serialize};

/// A shard that participates in the two-phase commit of cross-shard transactions.
#[async_trait]
pub trait Participant: KeyValueStore {
    /// Proposes a step to the shard's group. It is applied exactly once, even if it has to be
    /// resent.
    ///
    /// # Errors
    /// Fails like any write. If the shard rejects the step, the error is
    /// [`crate::WriteFailure::Rejected`] and the step was not applied.
    async fn commit_step(&self, step: CommitStep) -> Result<CommitReply, WriteError>;

    /// Checks that the data read has not changed since and is not about to be changed. The check is
    /// linearizable and writes nothing.
    ///
    /// # Errors
    /// Fails if the check cannot be performed; see [`ReadError`].
    async fn validate(&self, reads: Vec<ReadConflict>) -> Result<Validation, ReadError>;

    /// Like [`Participant::validate`], but never waits for a lock, because the caller holds locks
    /// of its own. After `None`, the caller must prepare the shard instead.
    async fn validate_now(&self, reads: Vec<ReadConflict>) -> Option<Validation>;

    /// Tells the shard's leader that a transaction's coordinator is alive, so that its locks do not
    /// time out in the next few seconds. This is only a hint. Returns whether the leader took it.
    async fn renew_locks(&self, id: TransactionId) -> bool;

    /// Applies many steps in one request, and returns whether all were applied. After `false`, the
    /// caller must send each by [`Participant::commit_step`].
    #[doc(hidden)]
    async fn end_transactions(&self, ends: Vec<crate::request::commit::TransactionEnd>) -> bool;

    /// Lists the parts of cross-shard transactions that the shard has applied, linearizably.
    ///
    /// # Errors
    /// [`ReadError::Compacted`] when the list does not reach back far enough; see [`ReadError`].
    async fn parts(&self, request: PartsRequest) -> Result<PartsReply, ReadError>;

    /// The shard's leases and pins; `None` when it has none.
    fn pins(&self) -> Option<&dyn Pins>;

    /// Returns whether the shard must choose the ids of new leases, as it does for a scoped ticket.
    /// It then chooses ids for which it is the home shard.
    fn chooses_lease_ids(&self) -> bool;

    /// Applies a step of a load. Returns whether an earlier attempt had already applied all or part
    /// of it.
    ///
    /// # Errors
    /// Fails like any write. If the shard rejects the step, the error is
    /// [`crate::WriteFailure::Rejected`] and gives the reason.
    async fn load(&self, step: LoadStep) -> Result<bool, WriteError>;

    /// Asks the store behind this shard to lock `keys` in `shards` and read their revisions, once
    /// for all waiting callers. After `None`, the caller must take the locks itself.
    ///
    /// # Errors
    /// Fails like [`Shards::snapshot`].
    async fn shared_snapshot(
        &self,
        keys: &KeySet,
        shards: &[ShardId],
    ) -> Result<Option<BTreeMap<ShardId, Revision>>, WriteError>;

    /// See [`Shards::readable_keys`].
    ///
    /// # Errors
    /// Fails like any read.
    async fn readable_keys(&self) -> Result<KeySet, ReadError>;
}

/// The result of validating reads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Validation {
    /// Nothing has changed.
    Unchanged,
    /// Something has changed, is locked, or cannot be checked any more.
    Refused(Rejection),
}

/// Information that can make a commit cheaper; see [`Shards::commit_with`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CommitHints {
    /// The revision at which each shard's read conflicts were read.
    pub read_revisions: BTreeMap<ShardId, Revision>,
    /// Whether sparing even one read-only shard its log entries is worth another round.
    pub avoids_read_locks: bool,
    /// Whether to give up early on locks, like [`Shards::try_commit`].
    pub gives_up_early: bool,
}

/// The shards of a store, for transactions that may span several of them.
#[async_trait]
pub trait Shards: Send + Sync {
    /// Every shard that may own a key of a range, in ascending order; at least one.
    fn owners(&self, range: &KeyRange) -> Vec<ShardId>;

    /// Reads keys from each shard at its revision in `at`, or linearizably if `at` has none for it.
    ///
    /// # Errors
    /// Fails like any read.
    async fn read_at(
        &self,
        keys: Vec<Key>,
        at: &BTreeMap<ShardId, Revision>,
    ) -> Result<ReadAt<Vec<Option<KeyValue>>>, ReadError>;

    /// Like [`Shards::read_at`], but may use [`crate::Consistency::Lease`] for shards without a
    /// revision. The caller must validate these reads.
    ///
    /// # Errors
    /// Fails like any read.
    async fn read_at_or_by_lease(
        &self,
        keys: Vec<Key>,
        at: &BTreeMap<ShardId, Revision>,
    ) -> Result<ReadAt<Vec<Option<KeyValue>>>, ReadError> {
        self.read_at(keys, at).await
    }

    /// Reads the first page of a range, choosing revisions like [`Shards::read_at`]. The request's
    /// consistency and cursor are ignored. The result has no revision for a shard that did not have
    /// to be read.
    ///
    /// # Errors
    /// Fails like any read.
    async fn scan_at(
        &self,
        request: ScanRequest,
        at: &BTreeMap<ShardId, Revision>,
    ) -> Result<ReadAt<ScanPage>, ReadError>;

    /// Returns a revision for every shard that may own a key in the range. Together they form one
    /// consistent state as of some point during the call, so no transaction is partly visible.
    ///
    /// # Errors
    /// Fails like any write, because a store under constant writes is locked briefly.
    async fn snapshot(&self, range: &KeyRange) -> Result<BTreeMap<ShardId, Revision>, WriteError>;

    /// Takes a [`Shards::snapshot`] of several ranges. The shards in `optional` are left out if
    /// they do not respond. The default takes a snapshot of all keys.
    ///
    /// # Errors
    /// Fails like [`Shards::snapshot`].
    async fn snapshot_of_keys(
        &self,
        keys: &KeySet,
        optional: &[ShardId],
    ) -> Result<BTreeMap<ShardId, Revision>, WriteError> {
        let _ = (keys, optional);
        self.snapshot(&KeyRange::all()).await
    }

    /// Returns the keys that the caller may read.
    ///
    /// # Errors
    /// Fails like any read.
    async fn readable_keys(&self) -> Result<KeySet, ReadError> {
        Ok(KeyRange::all().into())
    }

    /// Commits a transaction's parts in all shards or in none, provided that nothing they read has
    /// changed. Each part holds its read conflicts and, in `success`, its operations. `coordinator`
    /// is the shard of the first key written. Returns the revision, which is
    /// [`Revision::OF_SEVERAL_SHARDS`] if there are several parts.
    ///
    /// # Errors
    /// Fails like any write.
    async fn commit(
        &self,
        coordinator: ShardId,
        parts: BTreeMap<ShardId, Transaction>,
    ) -> Result<Revision, WriteError>;

    /// Like [`Shards::commit`], but may give up early on locks, for a caller that can wait for its
    /// [turn](crate::turn) instead.
    ///
    /// # Errors
    /// Fails like any write.
    async fn try_commit(
        &self,
        coordinator: ShardId,
        parts: BTreeMap<ShardId, Transaction>,
    ) -> Result<Revision, WriteError> {
        self.commit(coordinator, parts).await
    }

    /// Like [`Shards::commit`], with hints.
    ///
    /// # Errors
    /// Fails like any write.
    #[doc(hidden)]
    async fn commit_with(
        &self,
        coordinator: ShardId,
        parts: BTreeMap<ShardId, Transaction>,
        hints: &CommitHints,
    ) -> Result<Revision, WriteError> {
        if hints.gives_up_early {
            self.try_commit(coordinator, parts).await
        } else {
            self.commit(coordinator, parts).await
        }
    }

    /// Checks that nothing has changed since it was read, in any shard, without writing anything.
    /// To be called after the last read.
    ///
    /// # Errors
    /// Fails like any write. [`crate::Rejection::Conflict`] identifies the change.
    async fn validate(&self, reads: BTreeMap<ShardId, Vec<ReadConflict>>)
    -> Result<(), WriteError>;
}

impl WriteError {
    /// Returns the error of a write that was not sent because a read before it failed.
    #[doc(hidden)]
    pub fn after_read(error: ReadError) -> Self {
        Self::not_applied(match error {
            ReadError::NotLeader(hint) => WriteFailure::NotLeader(hint),
            ReadError::NoSuchGroup(group) => WriteFailure::NoSuchGroup(group),
            ReadError::Overloaded(detail) => WriteFailure::Overloaded(detail),
            ReadError::Timeout(detail) => WriteFailure::Timeout(detail),
            ReadError::Invalid(error) => WriteFailure::Invalid(error),
            ReadError::Denied(detail) => WriteFailure::Denied(detail),
            ReadError::Bug(detail) => WriteFailure::Bug(detail),
            ReadError::ShardUnavailable { shard, detail } => {
                WriteFailure::ShardUnavailable { shard, detail }
            }
            ReadError::LockHeld(held) => WriteFailure::Rejected(Rejection::LockHeld(held)),
            ReadError::Moved(moved) => WriteFailure::Moved(moved),
            ReadError::Compacted { requested, horizon } => {
                WriteFailure::Rejected(Rejection::Compacted { requested, horizon })
            }
            ReadError::FutureRevision { requested, current } => {
                WriteFailure::Rejected(Rejection::FutureRevision { requested, current })
            }
            ReadError::TooManyShards { .. } => WriteFailure::Bug(error.to_string()),
            ReadError::Unavailable(_) | ReadError::Corrupt(_) => {
                WriteFailure::Unavailable(error.to_string())
            }
        })
    }

    /// Converts the error of a [`Shards::snapshot`] or [`Shards::validate`] for the read that
    /// needed it.
    pub fn into_read_error(self) -> ReadError {
        let detail = self.failure.to_string();
        match self.failure {
            WriteFailure::NotLeader(hint) => hint.into(),
            WriteFailure::NoSuchGroup(group) => ReadError::NoSuchGroup(group),
            WriteFailure::Overloaded(detail) => ReadError::Overloaded(detail),
            WriteFailure::Timeout(detail) => ReadError::Timeout(detail),
            WriteFailure::Invalid(invalid) => invalid.into(),
            WriteFailure::Denied(detail) => ReadError::Denied(detail),
            WriteFailure::Bug(detail) => ReadError::Bug(detail),
            WriteFailure::ShardUnavailable { shard, detail } => {
                ReadError::ShardUnavailable { shard, detail }
            }
            WriteFailure::Moved(moved) => moved.into(),
            WriteFailure::Rejected(Rejection::LockHeld(held)) => held.into(),
            WriteFailure::Rejected(_)
            | WriteFailure::Unavailable(_)
            | WriteFailure::DiskFull(_)
            | WriteFailure::TooManyShards { .. } => ReadError::Unavailable(detail),
        }
    }
}

/// The result of a read, with the revision of each shard that was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadAt<T> {
    /// The result.
    pub found: T,
    /// The revision of each shard that was read.
    pub revisions: BTreeMap<ShardId, Revision>,
}
