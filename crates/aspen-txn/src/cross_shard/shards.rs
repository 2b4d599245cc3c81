//! Reads, commits and validations by shard: the cross-shard store as [`Shards`].

use std::collections::BTreeMap;

use aspen_core::access::KeySet;
use aspen_core::{
    CommitHints, Conflict, Consistency, Key, KeyRange, KeyValue, KeyValueStore, Participant,
    Projection, ReadAt, ReadConflict, ReadError, ReadRequest, Rejection, Revision, ScanPage,
    ScanRequest, ShardId, Shards, TRANSACTION_OPERATIONS_MAX, Transaction, TransactionOutcome,
    Validation, WriteCommand, WriteError, WriteFailure, runtime,
};
use aspen_sharding::{SHARDS_ASKED_MAX, ShardRevisions};
use async_trait::async_trait;
use futures_util::stream::{self, StreamExt, TryStreamExt};

use super::CrossShardStore;
use super::commit::{Parts, Results};
use super::leases::attached;
use super::lock_wait::LockWait;

/// The keys to read from one shard, with their positions in the request.
type IndexedKeys = Vec<(usize, Key)>;

/// How many bytes of reads one request validates. These fit into a message, and their number is
/// within the limit of a transaction.
const VALIDATED_BYTES_MAX: usize = 1024 * 1024;

/// The bytes that each read counts in addition to its key or bounds.
const VALIDATED_OVERHEAD_BYTES: usize = 128;

const _: () = assert!(VALIDATED_BYTES_MAX / VALIDATED_OVERHEAD_BYTES <= TRANSACTION_OPERATIONS_MAX);

impl<S: Participant + ?Sized + 'static> CrossShardStore<S> {
    /// Reads each shard at its revision in `at`, or else with the consistency `first`.
    async fn read_keys(
        &self,
        keys: Vec<Key>,
        at: &BTreeMap<ShardId, Revision>,
        first: Consistency,
    ) -> Result<ReadAt<Vec<Option<KeyValue>>>, ReadError> {
        let request = ReadRequest { keys, consistency: Consistency::Stale };
        request.validate()?;
        let mut found = vec![None; request.keys.len()];
        let mut parts = BTreeMap::<ShardId, IndexedKeys>::new();
        for (place, key) in request.keys.into_iter().enumerate() {
            let shard = self.router().shard_for_key(key.as_bytes());
            parts.entry(shard).or_default().push((place, key));
        }
        let mut requests = Vec::with_capacity(parts.len());
        for (shard, part) in parts {
            let consistency = at.get(&shard).copied().map_or(first, Consistency::AtRevision);
            requests.push(self.read_keys_of_shard(shard, part, consistency));
        }
        let mut answers = stream::iter(requests).buffer_unordered(SHARDS_ASKED_MAX);
        let mut revisions = BTreeMap::new();
        let mut bytes = aspen_core::ReadBytes::default();
        while let Some(answer) = answers.next().await {
            let (shard, revision, values) = answer?;
            revisions.insert(shard, revision);
            for (place, value) in values {
                value.as_ref().map_or(Ok(()), |entry| bytes.charge(entry))?;
                found[place] = value;
            }
        }
        Ok(ReadAt { found, revisions })
    }

    pub(super) async fn read_keys_of_shard(
        &self,
        shard: ShardId,
        part: IndexedKeys,
        consistency: Consistency,
    ) -> Result<(ShardId, Revision, Vec<(usize, Option<KeyValue>)>), ReadError> {
        let (places, keys): (Vec<usize>, Vec<Key>) = part.into_iter().unzip();
        let store = self.routed.shard(shard).ok_or_else(|| no_shard(shard))?;
        let reply = store.read(ReadRequest { keys, consistency }).await;
        let reply = reply.map_err(|error| read_error_in(shard, error))?;
        if reply.values.len() != places.len() {
            return Err(ReadError::Bug(format!("shard {shard} returned the wrong number of keys")));
        }
        Ok((shard, reply.revision, places.into_iter().zip(reply.values).collect()))
    }

    /// The revisions of the shards of a range: the known ones, and the newest of the other shards.
    /// It waits for locks in the range, so that the newest ones hold every acknowledged write.
    pub(super) async fn revisions(
        &self,
        range: &KeyRange,
        owners: &[ShardId],
        at: &BTreeMap<ShardId, Revision>,
    ) -> Result<BTreeMap<ShardId, Revision>, ReadError> {
        let unknown = owners.iter().filter(|shard| !at.contains_key(shard));
        let requests: Vec<_> = unknown.map(|shard| self.newest_revision(*shard, range)).collect();
        let mut revisions: BTreeMap<ShardId, Revision> =
            stream::iter(requests).buffer_unordered(SHARDS_ASKED_MAX).try_collect().await?;
        let known = owners.iter().filter_map(|shard| Some((*shard, *at.get(shard)?)));
        revisions.extend(known);
        Ok(revisions)
    }

    async fn newest_revision(
        &self,
        shard: ShardId,
        range: &KeyRange,
    ) -> Result<(ShardId, Revision), ReadError> {
        let projection = Projection::KeysOnly;
        let request = ScanRequest { limit: 1, projection, ..ScanRequest::new(range.clone()) };
        let store = self.routed.shard(shard).ok_or_else(|| no_shard(shard))?;
        let page = store.scan(request).await.map_err(|error| read_error_in(shard, error))?;
        Ok((shard, page.revision))
    }

    /// Commits a transaction whose only part is in one shard. It is a plain write to that shard,
    /// which is applied once however often its answer is lost.
    pub(super) async fn commit_in_one_shard(
        &self,
        shard: ShardId,
        part: Transaction,
    ) -> Result<TransactionOutcome, WriteError> {
        let store =
            self.routed.shard(shard).ok_or_else(|| WriteError::after_read(no_shard(shard)))?;
        let attached = attached([(shard, &part)]);
        let outcome = match attached.is_empty() {
            true => store.write(WriteCommand::Transaction(part)).await,
            false => {
                let write = || store.write(WriteCommand::Transaction(part.clone()));
                self.with_leases(attached, write).await
            }
        };
        outcome.map_err(|error| write_error_in(shard, error))
    }

    /// Commits a transaction with parts in several shards.
    pub(super) async fn commit_across(
        &self,
        parts: &Parts,
        hints: &CommitHints,
    ) -> Result<Results, WriteError> {
        let attached = attached(parts.parts.iter().map(|(shard, part)| (*shard, part)));
        if attached.is_empty() {
            return self.coordinator.commit(parts, hints).await;
        }
        self.with_leases(attached, || Box::pin(self.coordinator.commit(parts, hints))).await
    }

    pub(super) async fn validate_all(
        &self,
        reads: BTreeMap<ShardId, Vec<ReadConflict>>,
    ) -> Result<(), WriteError> {
        let mut requests = Vec::with_capacity(reads.len());
        for (shard, reads) in reads {
            for reads in chunks(reads) {
                requests.push(self.validate_one(shard, reads));
            }
        }
        let mut answers = stream::iter(requests).buffer_unordered(SHARDS_ASKED_MAX);
        while let Some(answer) = answers.next().await {
            answer?;
        }
        Ok(())
    }

    async fn validate_one(
        &self,
        shard: ShardId,
        reads: Vec<ReadConflict>,
    ) -> Result<(), WriteError> {
        let participant = self.resolver.shard(shard)?;
        let mut lock_wait = LockWait::new(self.coordinator.options());
        loop {
            let answer = participant.validate(reads.clone()).await;
            let answer =
                answer.map_err(|error| WriteError::after_read(read_error_in(shard, error)))?;
            let rejection = match answer {
                Validation::Unchanged => return Ok(()),
                Validation::Refused(rejection) => rejection,
            };
            let Rejection::LockHeld(held) = &rejection else {
                return Err(write_error_in(shard, WriteError::not_applied(rejection)));
            };
            if !lock_wait.wait(&self.resolver, shard, held).await {
                return Err(WriteError::not_applied(rejection));
            }
        }
    }
}

#[async_trait]
impl<S: Participant + ?Sized + 'static> Shards for CrossShardStore<S> {
    fn owners(&self, range: &KeyRange) -> Vec<ShardId> {
        self.router().shards_for_range(range).iter().collect()
    }

    async fn read_at(
        &self,
        keys: Vec<Key>,
        at: &BTreeMap<ShardId, Revision>,
    ) -> Result<ReadAt<Vec<Option<KeyValue>>>, ReadError> {
        self.read_keys(keys, at, Consistency::Linearizable).await
    }

    async fn read_at_or_by_lease(
        &self,
        keys: Vec<Key>,
        at: &BTreeMap<ShardId, Revision>,
    ) -> Result<ReadAt<Vec<Option<KeyValue>>>, ReadError> {
        // Simulates a leader that trusts its lease for too long.
        let first = if runtime::buggify("lease-read-stale") {
            Consistency::Stale
        } else {
            Consistency::Lease
        };
        self.read_keys(keys, at, first).await
    }

    async fn scan_at(
        &self,
        request: ScanRequest,
        at: &BTreeMap<ShardId, Revision>,
    ) -> Result<ReadAt<ScanPage>, ReadError> {
        let owners = self.owners(&request.range);
        let request = ScanRequest { cursor: None, ..request };
        if let [shard] = owners[..] {
            let at = at.get(&shard).copied();
            let consistency = at.map_or(Consistency::Linearizable, Consistency::AtRevision);
            let store = self.routed.shard(shard).ok_or_else(|| no_shard(shard))?;
            let page = store.scan(ScanRequest { consistency, ..request }).await;
            let page = page.map_err(|error| read_error_in(shard, error))?;
            let revisions = BTreeMap::from([(shard, page.revision)]);
            return Ok(ReadAt { found: page, revisions });
        }
        if !owners.iter().any(|shard| at.contains_key(shard)) {
            let consistency = Consistency::Linearizable;
            let page = self.routed.scan_shards(ScanRequest { consistency, ..request }).await?;
            return Ok(ReadAt { found: page.page, revisions: page.revisions.into() });
        }
        let revisions = self.revisions(&request.range, &owners, at).await?;
        let revisions = ShardRevisions::from(revisions);
        let page = self.routed.scan_at(request, &revisions).await?;
        Ok(ReadAt { found: page.page, revisions: revisions.into() })
    }

    async fn snapshot(&self, range: &KeyRange) -> Result<BTreeMap<ShardId, Revision>, WriteError> {
        self.consistent_revisions(&range.clone().into(), &self.owners(range)).await
    }

    async fn snapshot_of_keys(
        &self,
        keys: &KeySet,
        optional: &[ShardId],
    ) -> Result<BTreeMap<ShardId, Revision>, WriteError> {
        self.consistent_revisions(keys, &self.owners_of(keys, optional).await).await
    }

    async fn readable_keys(&self) -> Result<KeySet, ReadError> {
        let any = self.resolver.shard(ShardId::default()).map_err(WriteError::into_read_error)?;
        any.readable_keys().await
    }

    async fn commit(
        &self,
        deciding_shard: ShardId,
        parts: BTreeMap<ShardId, Transaction>,
    ) -> Result<Revision, WriteError> {
        self.commit_with(deciding_shard, parts, &CommitHints::default()).await
    }

    async fn try_commit(
        &self,
        deciding_shard: ShardId,
        parts: BTreeMap<ShardId, Transaction>,
    ) -> Result<Revision, WriteError> {
        let mut hints = CommitHints::default();
        hints.gives_up_early = true;
        self.commit_with(deciding_shard, parts, &hints).await
    }

    async fn commit_with(
        &self,
        deciding_shard: ShardId,
        mut parts: BTreeMap<ShardId, Transaction>,
        hints: &CommitHints,
    ) -> Result<Revision, WriteError> {
        if parts.len() == 1
            && let Some((shard, part)) = parts.pop_first()
        {
            return Ok(self.commit_in_one_shard(shard, part).await?.revision);
        }
        match self.commit_across(&Parts { deciding_shard, parts }, hints).await {
            Err(error) if !super::commit::is_dropped_result(&error) => Err(error),
            _ => Ok(Revision::OF_SEVERAL_SHARDS),
        }
    }

    async fn validate(
        &self,
        reads: BTreeMap<ShardId, Vec<ReadConflict>>,
    ) -> Result<(), WriteError> {
        self.validate_all(reads).await
    }
}

/// Splits reads into requests of at most [`VALIDATED_BYTES_MAX`].
pub(super) fn chunks(reads: Vec<ReadConflict>) -> Vec<Vec<ReadConflict>> {
    let mut chunks = vec![Vec::new()];
    let mut bytes = 0;
    for read in reads {
        bytes += VALIDATED_OVERHEAD_BYTES
            + match &read {
                ReadConflict::Key { key, .. } => key.as_bytes().len(),
                ReadConflict::Range { range, .. } => range.len_bytes(),
            };
        if bytes > runtime::limit("VALIDATED_BYTES_MAX", VALIDATED_BYTES_MAX, 500) {
            chunks.push(Vec::new());
            bytes = 0;
        }
        if let Some(chunk) = chunks.last_mut() {
            chunk.push(read);
        }
    }
    chunks
}

fn no_shard(shard: ShardId) -> ReadError {
    ReadError::Bug(format!("there is no shard {shard}"))
}

/// Adds the shard to the errors that can name it.
fn read_error_in(shard: ShardId, error: ReadError) -> ReadError {
    match error {
        ReadError::Unavailable(detail) => ReadError::ShardUnavailable { shard, detail },
        error => error,
    }
}

/// [`read_error_in`] for a write.
pub(super) fn write_error_in(shard: ShardId, error: WriteError) -> WriteError {
    let failure = match error.failure {
        WriteFailure::Unavailable(detail) => WriteFailure::ShardUnavailable { shard, detail },
        WriteFailure::Rejected(Rejection::Conflict(conflict)) => {
            Rejection::Conflict(Conflict { shard: Some(shard), ..conflict }).into()
        }
        failure => failure,
    };
    WriteError { failure, ..error }
}
