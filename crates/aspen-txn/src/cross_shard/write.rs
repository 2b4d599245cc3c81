//! Writes that touch several shards.

use std::collections::BTreeMap;

use aspen_core::{
    CommitHints, Compare, Consistency, Key, KeyRange, KeyValue, Participant, ReadConflict,
    ReadRequest, Rejection, Revision, Transaction, TransactionOutcome, WriteError, WriteFailure,
};

use super::CrossShardStore;
use super::commit::{Parts, Results};
use super::lock_wait::LockWait;
use super::shards::to_write_error;
use super::split::SplitTransaction;

/// The keys of a transaction's compares, as they were read.
#[derive(Default)]
struct ComparedKeys {
    found: BTreeMap<Key, Option<KeyValue>>,
    /// The check that each is unchanged since.
    unchanged: Vec<ReadConflict>,
}

impl<S: Participant + ?Sized + 'static> CrossShardStore<S> {
    /// Runs a transaction that touches several shards. It reads the compared keys first and chooses
    /// the branch by them; they must be unchanged when that branch is committed.
    pub(super) async fn write_across(
        &self,
        transaction: Transaction,
    ) -> Result<TransactionOutcome, WriteError> {
        let mut lock_wait = LockWait::new(self.coordinator.options());
        loop {
            let compared = self.read_compared_keys(&transaction.compares).await?;
            match self.run_branch(&transaction, &compared).await {
                Err(error)
                    if is_compared_key_changed(&error, &compared) && lock_wait.pause().await => {}
                done => return done,
            }
        }
    }

    async fn run_branch(
        &self,
        transaction: &Transaction,
        compared: &ComparedKeys,
    ) -> Result<TransactionOutcome, WriteError> {
        let holds = |compare: &Compare| {
            compare.holds(compared.found.get(&compare.key).and_then(Option::as_ref))
        };
        let succeeded = transaction.compares.iter().all(holds);
        let branch = if succeeded { &transaction.success } else { &transaction.failure };
        let conflicts =
            transaction.read_conflicts.iter().chain(&compared.unchanged).cloned().collect();
        let split = SplitTransaction::of(&self.router(), conflicts, branch)?;
        let results = match branch.is_empty() {
            true => {
                let reads = split.parts.into_iter();
                let reads = reads.map(|(shard, part)| (shard, part.read_conflicts));
                self.validate_all(reads.collect()).await?;
                Vec::new()
            }
            false => split.join(branch, self.commit_parts(split.parts(branch)).await?)?,
        };
        Ok(TransactionOutcome { revision: Revision::OF_SEVERAL_SHARDS, succeeded, results })
    }

    async fn commit_parts(&self, mut parts: Parts) -> Result<Results, WriteError> {
        if parts.parts.len() == 1
            && let Some((shard, part)) = parts.parts.pop_first()
        {
            let outcome = self.commit_in_one_shard(shard, part).await?;
            return Ok(Results::from([(shard, outcome.results)]));
        }
        self.commit_across(&parts, &CommitHints::default()).await
    }

    async fn read_compared_keys(&self, compares: &[Compare]) -> Result<ComparedKeys, WriteError> {
        let mut keys: Vec<Key> = compares.iter().map(|compare| compare.key.clone()).collect();
        keys.sort();
        keys.dedup();
        if keys.is_empty() {
            return Ok(ComparedKeys::default());
        }
        let request = ReadRequest { keys: keys.clone(), consistency: Consistency::Linearizable };
        let read = self.routed.read_shards(request).await.map_err(to_write_error)?;
        let unchanged = keys.iter().filter_map(|key| {
            let shard = self.router().shard_for_key(key.as_bytes());
            let read_revision = read.revisions.get(shard)?;
            Some(ReadConflict::Range { range: KeyRange::single(key), read_revision })
        });
        let unchanged = unchanged.collect();
        Ok(ComparedKeys { found: keys.into_iter().zip(read.values).collect(), unchanged })
    }
}

/// Whether a compared key has changed since it was read.
fn is_compared_key_changed(error: &WriteError, compared: &ComparedKeys) -> bool {
    match &error.failure {
        WriteFailure::Rejected(Rejection::Conflict(conflict)) => {
            compared.found.contains_key(&conflict.key)
                && conflict.range.as_ref() == Some(&KeyRange::single(&conflict.key))
        }
        WriteFailure::Rejected(Rejection::Compacted { .. }) => !compared.found.is_empty(),
        _ => false,
    }
}
