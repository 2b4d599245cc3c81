//! Shards as participants in transactions over several of them.

use std::collections::BTreeMap;

use async_trait::async_trait;

use crate::{
    CommitReply, CommitStep, InvalidRequest, Key, KeyRange, KeyValue, KeyValueStore, LoadStep,
    PartsReply, PartsRequest, Pins, ReadConflict, ReadError, Rejection, Revision, ScanPage,
    ScanRequest, ShardId, Transaction, WriteError,
};
use serde::{Deserialize, Serialize};

/// One shard as a participant in transactions over several, in the sense of two-phase commit.
#[async_trait]
pub trait Participant: KeyValueStore {
    /// Proposes a step to the shard's group, exactly once, however often it has to be sent.
    ///
    /// # Errors
    /// Those of every write. A step that the shard refuses is an error with
    /// [`crate::WriteFailure::Rejected`], which was not applied.
    async fn commit_step(&self, step: CommitStep) -> Result<CommitReply, WriteError>;

    /// Checks, linearizably and without writing anything, that what was read has not changed since,
    /// and that nobody is about to change it.
    ///
    /// # Errors
    /// When it cannot be checked; see [`ReadError`].
    async fn validate(&self, reads: Vec<ReadConflict>) -> Result<Validation, ReadError>;

    /// Lists what the shard has applied of transactions over several shards, linearizably. A shard
    /// that keeps no list answers that there was nothing.
    ///
    /// # Errors
    /// [`ReadError::Compacted`] when the list does not reach back far enough; see [`ReadError`].
    async fn parts(&self, request: PartsRequest) -> Result<PartsReply, ReadError> {
        Ok(PartsReply::without_list(&request))
    }

    /// The shard's leases and pins; `None` when it has none.
    fn pins(&self) -> Option<&dyn Pins> {
        None
    }

    /// Returns whether the shard must choose the ids of new leases, as it does for a scoped ticket.
    /// It then chooses ids whose home it is.
    fn chooses_lease_ids(&self) -> bool {
        false
    }

    /// Carries out a step of a load. Answers whether an earlier attempt had done it already, all of
    /// it or a part.
    ///
    /// # Errors
    /// Those of every write. A step that the shard refuses is an error with
    /// [`crate::WriteFailure::Rejected`], which says what is in the way; `Invalid` for a store that
    /// cannot be loaded.
    async fn load(&self, step: LoadStep) -> Result<bool, WriteError> {
        let _ = step;
        Err(InvalidRequest::new("this store cannot be loaded: write its keys").into())
    }

    /// Has the store behind this shard take [`Shards::snapshot`] for a caller that may not lock.
    /// Returns `None` if it cannot, as by default.
    ///
    /// # Errors
    /// As every read.
    async fn snapshot_of_store(
        &self,
        _range: &KeyRange,
    ) -> Result<Option<BTreeMap<ShardId, Revision>>, ReadError> {
        Ok(None)
    }
}

/// The result of a check of reads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Validation {
    /// Nothing has changed.
    Unchanged,
    /// Something has changed, is locked, or cannot be checked any more.
    Refused(Rejection),
}

/// The shards of a store, for transactions that may span several of them.
#[async_trait]
pub trait Shards: Send + Sync {
    /// Every shard that may own a key of a range, in ascending order; at least one.
    fn owners(&self, range: &KeyRange) -> Vec<ShardId>;

    /// Reads keys: of each shard at its revision in `at`, or, where there is none, linearizably.
    ///
    /// # Errors
    /// As every read.
    async fn read_at(
        &self,
        keys: Vec<Key>,
        at: &BTreeMap<ShardId, Revision>,
    ) -> Result<ReadAt<Vec<Option<KeyValue>>>, ReadError>;

    /// Reads the first page of a range in the same way. The request's consistency and cursor are
    /// ignored. The answer has no revision for an owner of the range that it did not need.
    ///
    /// # Errors
    /// As every read.
    async fn scan_at(
        &self,
        request: ScanRequest,
        at: &BTreeMap<ShardId, Revision>,
    ) -> Result<ReadAt<ScanPage>, ReadError>;

    /// A revision of every shard that may own a key of a range. Together they are one consistent
    /// state, as of one moment of the call, so that no transaction is visible in part.
    ///
    /// # Errors
    /// As every write: a store that is written constantly is locked for a moment.
    async fn snapshot(&self, range: &KeyRange) -> Result<BTreeMap<ShardId, Revision>, WriteError>;

    /// Commits a transaction's parts, in all shards or in none, if nothing that they read has
    /// changed: their read conflicts and, in `success`, their operations. `coordinator` is the
    /// shard of the first key that is written. Answers the revision, which is
    /// [`Revision::OF_SEVERAL_SHARDS`] when there are several parts.
    ///
    /// # Errors
    /// As every write.
    async fn commit(
        &self,
        coordinator: ShardId,
        parts: BTreeMap<ShardId, Transaction>,
    ) -> Result<Revision, WriteError>;

    /// Checks that nothing has changed since it was read, in any shard, without writing anything.
    /// To be called after the last read.
    ///
    /// # Errors
    /// As every write: [`crate::Rejection::Conflict`] names what has changed.
    async fn validate(&self, reads: BTreeMap<ShardId, Vec<ReadConflict>>)
    -> Result<(), WriteError>;
}

/// The result of a read, with the revision of each shard that was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadAt<T> {
    /// The result.
    pub found: T,
    /// The revision of each shard that was read.
    pub revisions: BTreeMap<ShardId, Revision>,
}
