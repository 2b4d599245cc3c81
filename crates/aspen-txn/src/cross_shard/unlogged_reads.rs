//! Reads that a commit validates without locks or log entries, while all its writes are locked.

use aspen_core::{
    CommitHints, KeyRange, Participant, ReadConflict, Revision, ShardId, Validation, WriteError,
    runtime,
};
use aspen_sharding::SHARDS_ASKED_MAX;
use futures_util::stream::{self, StreamExt, TryStreamExt};

use super::commit::{CommitFailure, Parts};
use super::resolver::Resolver;
use super::shards::chunks;
use crate::read_set::Conflicts;

/// How many read-only shards are worth the extra round. One would save only a single proposal.
const SHARDS_MIN: usize = 2;

/// The reads in the shards that a commit does not prepare.
pub(super) struct UnloggedReads(Conflicts);

impl UnloggedReads {
    /// Returns `None` if the commit should prepare all its participants.
    pub(super) fn of(Parts { deciding_shard, parts }: &Parts, hints: &CommitHints) -> Option<Self> {
        let mut reads = Conflicts::new();
        for (&shard, part) in parts {
            let only_reads = part.success.is_empty() && part.compares.is_empty();
            if only_reads && shard != *deciding_shard {
                let revision = hints.read_revisions.get(&shard).copied();
                let checks = part.read_conflicts.iter().map(|read| since_read(read, revision));
                reads.extend(checks.collect::<Option<Vec<_>>>().map(|checks| (shard, checks)));
            }
        }
        let is_eager = hints.avoids_read_locks || runtime::buggify("avoid-read-locks");
        let is_worthwhile = reads.len() >= if is_eager { 1 } else { SHARDS_MIN };
        (is_worthwhile && parts.contains_key(deciding_shard)).then_some(Self(reads))
    }

    pub(super) fn include(&self, shard: ShardId) -> bool {
        self.0.contains_key(&shard)
    }

    /// Checks that the reads are unchanged and unlocked. All writes must be prepared first.
    pub(super) async fn validate<S: Participant + ?Sized>(
        &self,
        resolver: &Resolver<S>,
    ) -> Result<(), CommitFailure> {
        let mut requests = Vec::with_capacity(self.0.len());
        for (shard, reads) in &self.0 {
            for reads in chunks(reads.clone()) {
                requests.push(validate_one(resolver, *shard, reads));
            }
        }
        stream::iter(requests).buffer_unordered(SHARDS_ASKED_MAX).try_collect().await
    }
}

async fn validate_one<S: Participant + ?Sized>(
    resolver: &Resolver<S>,
    shard: ShardId,
    reads: Vec<ReadConflict>,
) -> Result<(), CommitFailure> {
    match resolver.shard(shard).map_err(CommitFailure::Final)?.validate_now(reads).await {
        Some(Validation::Unchanged) => Ok(()),
        Some(Validation::Refused(rejection)) => {
            Err(CommitFailure::new(shard, WriteError::not_applied(rejection)))
        }
        None => Err(CommitFailure::NotValidated),
    }
}

/// Returns a check that covers the whole time since the read. An absent key needs the read revision
/// for that, because it may have been created and deleted again.
fn since_read(read: &ReadConflict, revision: Option<Revision>) -> Option<ReadConflict> {
    match read {
        ReadConflict::Key { key, expected }
            if *expected == Revision::ZERO && !runtime::planted("absent-key-not-tracked") =>
        {
            Some(ReadConflict::Range { range: KeyRange::single(key), read_revision: revision? })
        }
        _ => Some(read.clone()),
    }
}
