//! The commit of a transaction.
//!
//! Its futures are boxed, as those of the reads are: otherwise every crate that awaits one would
//! compile all of it again.

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_core::{
    Access, Applied, CommitHints, KeyRange, KeyValueStore, Operation, Rejection, Revision, ShardId,
    Shards, Span, Transaction, WriteError, WriteFailure,
};
use futures_util::future::BoxFuture;

use crate::TransactionError;
use crate::cross_shard::Patience;
use crate::inner::{Inner, State};
use crate::read_set::Conflicts;
use crate::shard_access::{Revisions, ShardAccess};

/// What a transaction is about to commit.
pub(crate) struct Commit {
    /// The store with the shards that were read.
    pub(crate) store: Arc<dyn KeyValueStore>,
    pub(crate) read_revisions: Revisions,
    /// For a read-only transaction, these hold the reads that still have to be validated.
    pub(crate) parts: BTreeMap<ShardId, Transaction>,
    /// `None` for a read-only transaction.
    pub(crate) deciding_shard: Option<ShardId>,
    avoids_read_locks: bool,
}

impl Inner {
    /// See [`crate::Transaction::validate`].
    pub(crate) fn validate(&self) -> BoxFuture<'_, Result<(), TransactionError>> {
        Box::pin(async {
            let ShardAccess::All(shards) = self.stored().shards().await? else { return Ok(()) };
            let reads = self.reads_to_check(shards, &*self.open()?);
            check_reads(shards, reads).await
        })
    }

    /// See [`crate::Transaction::commit`].
    pub(crate) fn commit(&self) -> BoxFuture<'_, Result<Option<Revision>, TransactionError>> {
        Box::pin(async { self.send_commit(&self.plan_commit().await?, Patience::Full).await })
    }

    /// Ends the transaction and returns its commit.
    pub(crate) async fn plan_commit(&self) -> Result<Commit, TransactionError> {
        let state = self.close()?;
        // A write that was refused for a limit is missing, even if its error was caught.
        state.writes.check_limits()?;
        let shards = self.stored().shards().await?;
        let (operations, read_revisions) = (state.writes.operations(), self.stored().revisions());
        let first_owner = |first| owners(shards, first).first().copied().unwrap_or_default();
        let deciding_shard = operations.first().map(first_owner);
        let conflicts = match (deciding_shard, shards) {
            (Some(_), _) => state.reads.conflicts(shards, &read_revisions),
            (None, ShardAccess::All(shards)) => self.reads_to_check(shards, &state),
            (None, ShardAccess::One(_)) => Conflicts::new(),
        };
        let parts = parts(shards, conflicts, operations);
        let (store, avoids_read_locks) = (self.stored().fixed_store(), state.avoids_read_locks);
        Ok(Commit { store, read_revisions, parts, deciding_shard, avoids_read_locks })
    }

    pub(crate) async fn send_commit(
        &self,
        commit: &Commit,
        patience: Patience,
    ) -> Result<Option<Revision>, TransactionError> {
        let shards = self.stored().shards().await?;
        let Some(deciding_shard) = commit.deciding_shard else {
            if let ShardAccess::All(shards) = shards {
                let parts = commit.parts.iter();
                let reads = parts.map(|(shard, part)| (*shard, part.read_conflicts.clone()));
                check_reads(shards, reads.collect()).await?;
            }
            return Ok(None);
        };
        self.stored().check_age()?;
        commit.parts.values().try_for_each(Transaction::validate)?;
        Transaction::check_bytes_of_parts(&commit.parts)?;
        let mut hints = CommitHints::default();
        hints.read_revisions.clone_from(&commit.read_revisions);
        hints.avoids_read_locks = commit.avoids_read_locks;
        hints.gives_up_early = patience == Patience::Low;
        match shards.commit(deciding_shard, commit.parts.clone(), &hints).await {
            Ok(revision) => Ok(Some(revision)),
            Err(error) => committed_without_results(error).map(Some),
        }
    }

    /// The reads to validate so that all of them are known to be of one consistent state; none if
    /// they are anyway.
    fn reads_to_check(&self, shards: &dyn Shards, state: &State) -> Conflicts {
        let stored = self.stored();
        let reads = || state.reads.changes(ShardAccess::All(shards), &stored.revisions());
        match stored.snapshot() {
            Some(snapshot) => snapshot.reads_to_check(reads()),
            None if stored.was_one_moment() => Conflicts::new(),
            None => reads(),
        }
    }
}

/// Checks that the reads are of one consistent state: that of the moment after the last read.
async fn check_reads(shards: &dyn Shards, reads: Conflicts) -> Result<(), TransactionError> {
    match reads.is_empty() {
        true => Ok(()),
        false => shards.validate(reads).await.map_err(TransactionError::of_write),
    }
}

/// The part of each shard: its checks and writes.
fn parts(
    shards: ShardAccess<'_>,
    conflicts: Conflicts,
    operations: Vec<Operation>,
) -> BTreeMap<ShardId, Transaction> {
    let mut parts = BTreeMap::<ShardId, Transaction>::new();
    for (shard, read_conflicts) in conflicts {
        parts.entry(shard).or_default().read_conflicts = read_conflicts;
    }
    for operation in operations {
        for shard in owners(shards, &operation) {
            parts.entry(shard).or_default().success.push(operation.clone());
        }
    }
    parts
}

/// Every shard that may own what an operation touches.
fn owners(shards: ShardAccess<'_>, operation: &Operation) -> Vec<ShardId> {
    match operation {
        // The key has the same partition before and after it is stamped.
        Operation::PutVersionstamped { key, .. } => shards.owners(&KeyRange::single(key)),
        operation => match Access::of_operation(operation).span {
            Span::Key(key) => shards.owners(&KeyRange::single(&key)),
            Span::Range(range) => shards.owners(&range),
        },
    }
}

/// The revision of a transaction that has committed but whose results were too large to keep. They
/// are not needed here.
pub(crate) fn committed_without_results(error: WriteError) -> Result<Revision, TransactionError> {
    match error {
        WriteError {
            failure: WriteFailure::Rejected(Rejection::ResultDropped { revision }),
            applied: Applied::Maybe,
        } => Ok(revision),
        error => Err(TransactionError::of_write(error)),
    }
}
