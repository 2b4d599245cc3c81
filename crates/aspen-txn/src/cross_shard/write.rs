//! Writes that touch several shards.

use std::collections::BTreeMap;

use aspen_core::{
    CommitHints, Compare, Consistency, KEY_BYTES_MAX, Key, KeyRange, Participant, READ_BYTES_MAX,
    ReadConflict, ReadError, ReadRequest, Rejection, Revision, Transaction, TransactionOutcome,
    VALUE_BYTES_MAX, WriteError, WriteFailure,
};

use super::CrossShardStore;
use super::commit::{Parts, Results};
use super::lock_wait::LockWait;
use super::split::SplitTransaction;

/// How many keys fit into one read, whatever their values.
const LARGE_KEYS_PER_READ: usize = READ_BYTES_MAX / (VALUE_BYTES_MAX + 2 * KEY_BYTES_MAX);

/// The result of a transaction's compares, and the reads that it rests on.
struct ComparedKeys {
    hold: bool,
    versions: BTreeMap<Key, ComparedVersion>,
}

struct ComparedVersion {
    /// Zero if the key was absent.
    mod_revision: Revision,
    read_revision: Revision,
}

impl ComparedKeys {
    /// Returns the checks that the keys are unchanged. Without writes nothing is locked, so the
    /// checks must also notice a key that was created and deleted again.
    fn conflicts(&self, has_writes: bool) -> impl Iterator<Item = ReadConflict> {
        self.versions.iter().map(move |(key, version)| {
            if has_writes {
                return ReadConflict::Key { key: key.clone(), expected: version.mod_revision };
            }
            let read_revision = version.read_revision;
            ReadConflict::Range { range: KeyRange::single(key), read_revision }
        })
    }

    /// Returns whether a write failed because one of the keys has changed since it was read.
    fn have_changed(&self, error: &WriteError) -> bool {
        match &error.failure {
            WriteFailure::Rejected(Rejection::Conflict(conflict)) => {
                self.versions.get(&conflict.key).is_some_and(|version| match &conflict.range {
                    None => conflict.expected == version.mod_revision,
                    Some(range) => *range == KeyRange::single(&conflict.key),
                })
            }
            WriteFailure::Rejected(Rejection::Compacted { .. }) => !self.versions.is_empty(),
            _ => false,
        }
    }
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
                Err(error) if compared.have_changed(&error) && lock_wait.pause().await => {}
                done => return done,
            }
        }
    }

    async fn run_branch(
        &self,
        transaction: &Transaction,
        compared: &ComparedKeys,
    ) -> Result<TransactionOutcome, WriteError> {
        let succeeded = compared.hold;
        let branch = if succeeded { &transaction.success } else { &transaction.failure };
        let given = transaction.read_conflicts.iter().cloned();
        let conflicts = given.chain(compared.conflicts(!branch.is_empty())).collect();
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
        let mut by_key = BTreeMap::<&Key, Vec<&Compare>>::new();
        compares.iter().for_each(|compare| by_key.entry(&compare.key).or_default().push(compare));
        let by_key = Vec::from_iter(by_key.into_values());
        let compared = match self.compare(&by_key, by_key.len().max(1)).await {
            // The values exceed one reply. A single shard would compare them without sending any.
            Err(ReadError::Invalid(_)) => self.compare(&by_key, LARGE_KEYS_PER_READ).await,
            compared => compared,
        };
        compared.map_err(WriteError::after_read)
    }

    /// Evaluates compares, which are grouped by key.
    async fn compare(
        &self,
        by_key: &[Vec<&Compare>],
        keys_per_read: usize,
    ) -> Result<ComparedKeys, ReadError> {
        let mut compared = ComparedKeys { hold: true, versions: BTreeMap::new() };
        for chunk in by_key.chunks(keys_per_read) {
            let keys: Vec<Key> = chunk.iter().map(|compares| compares[0].key.clone()).collect();
            let request =
                ReadRequest { keys: keys.clone(), consistency: Consistency::Linearizable };
            let read = self.routed.read_shards(request).await?;
            for ((key, compares), found) in keys.into_iter().zip(chunk).zip(read.values) {
                compared.hold &= compares.iter().all(|compare| compare.holds(found.as_ref()));
                let shard = self.router().shard_for_key(key.as_bytes());
                let version = ComparedVersion {
                    mod_revision: found.map_or(Revision::ZERO, |entry| entry.mod_revision),
                    read_revision: read.revisions.get(shard).unwrap_or_default(),
                };
                compared.versions.insert(key, version);
            }
        }
        Ok(compared)
    }
}
