//! Commits writes if the reads of some tokens are still current.

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_core::{
    Applied, InvalidRequest, KeyRange, KeyValueStore, Operation, Participant, Position,
    ReadConflict, ReadError, Rejection, Revision, ShardId, Transaction, Validation, WriteCommand,
    WriteError, WriteFailure,
};

use super::read::fixed;
use super::{Reads, Token, range_of};
use crate::clients::Caller;
use crate::problem::{Code, Problem, Result};

/// A range counts once for each of its shards.
const HTTP_COMMIT_ITEMS_MAX: usize = 100_000;

const ONLY_SHARD: ShardId = ShardId::new(0);

/// Returns the commit's revision. Without writes, it only validates, which needs no write rights.
pub(crate) async fn commit(
    caller: &Caller,
    tokens: &[Token],
    writes: &[Operation],
) -> Result<Option<Revision>> {
    let cluster = caller.database.store();
    let mut store = fixed(cluster, None).await?;
    loop {
        let problem = match commit_to(&*store, caller, tokens, writes).await {
            Err(problem) if problem.code == Code::TokenExpired => problem,
            result => return result,
        };
        // The tokens may be newer than this server's shard map. Looking one up refreshes the map.
        if let Some(token) = tokens.first() {
            let _ = fixed(cluster, Some(&token.position)).await;
        }
        let latest = fixed(cluster, None).await?;
        if Arc::ptr_eq(&latest, &store) {
            return Err(problem);
        }
        store = latest;
    }
}

async fn commit_to(
    store: &dyn KeyValueStore,
    caller: &Caller,
    tokens: &[Token],
    writes: &[Operation],
) -> Result<Option<Revision>> {
    let mut plan = Plan { store, parts: BTreeMap::new(), items: 0 };
    tokens.iter().try_for_each(|token| plan.add_reads(token, writes.is_empty()))?;
    writes.iter().try_for_each(|write| plan.add_write(write))?;
    Transaction::check_bytes_of_parts(&plan.parts)?;
    if writes.is_empty() {
        return plan.validate(caller).await.map(|()| None);
    }
    plan.commit().await.map(Some)
}

/// Each shard's part of a commit.
struct Plan<'a> {
    store: &'a dyn KeyValueStore,
    parts: BTreeMap<ShardId, Transaction>,
    items: usize,
}

impl Plan<'_> {
    fn owners(&mut self, range: &KeyRange) -> Result<Vec<ShardId>> {
        let owners = self.store.shards().map_or(vec![ONLY_SHARD], |shards| shards.owners(range));
        self.items += owners.len();
        InvalidRequest::check_limit("HTTP_COMMIT_ITEMS_MAX", HTTP_COMMIT_ITEMS_MAX, self.items)?;
        Ok(owners)
    }

    fn add_reads(&mut self, token: &Token, is_read_only: bool) -> Result<()> {
        let keys = match &token.reads {
            Reads::Range(range) => return self.add_range(range, &token.position),
            Reads::Keys(keys) => keys,
        };
        for (key, expected) in keys {
            let range = KeyRange::single(key);
            // A validation takes no locks, so it must notice a key that was created and deleted.
            if is_read_only {
                self.add_range(&range, &token.position)?;
                continue;
            }
            for shard in self.owners(&range)? {
                let conflict = ReadConflict::Key { key: key.clone(), expected: *expected };
                self.parts.entry(shard).or_default().read_conflicts.push(conflict);
            }
        }
        Ok(())
    }

    fn add_range(&mut self, range: &KeyRange, position: &Position) -> Result<()> {
        let owners = self.owners(range)?;
        for shard in &owners {
            let revision = match position {
                Position::Sole(revision) => (owners.len() == 1).then_some(*revision),
                Position::OfShards(revisions) => revisions.get(*shard),
            };
            let read_revision = revision.ok_or_else(expired)?;
            let conflict = ReadConflict::Range { range: range.clone(), read_revision };
            self.parts.entry(*shard).or_default().read_conflicts.push(conflict);
        }
        Ok(())
    }

    fn add_write(&mut self, write: &Operation) -> Result<()> {
        for shard in self.owners(&range_of(write))? {
            self.parts.entry(shard).or_default().success.push(write.clone());
        }
        Ok(())
    }

    async fn validate(self, caller: &Caller) -> Result<()> {
        let mut reads: BTreeMap<_, _> =
            self.parts.into_iter().map(|(shard, part)| (shard, part.read_conflicts)).collect();
        if let Some(shards) = self.store.shards() {
            return shards.validate(reads).await.map_err(failure);
        }
        let shard = caller.client.sharded().await?.only().ok_or_else(expired)?;
        match shard.validate(reads.remove(&ONLY_SHARD).unwrap_or_default()).await {
            Ok(Validation::Unchanged) => Ok(()),
            Ok(Validation::Refused(rejection)) => Err(failure(WriteError::not_applied(rejection))),
            Err(ReadError::Moved(_)) => Err(expired()),
            Err(error) => Err(error.into()),
        }
    }

    async fn commit(mut self) -> Result<Revision> {
        self.parts.values().try_for_each(Transaction::validate)?;
        let written = self.parts.iter().find(|(_, part)| !part.success.is_empty());
        let deciding_shard = written.map_or(ONLY_SHARD, |(shard, _)| *shard);
        let committed = match self.store.shards() {
            Some(shards) => shards.commit(deciding_shard, self.parts).await,
            None => {
                let part = self.parts.remove(&ONLY_SHARD).unwrap_or_default();
                self.store
                    .write(WriteCommand::Transaction(part))
                    .await
                    .map(|outcome| outcome.revision)
            }
        };
        committed.or_else(|error| match error.failure {
            WriteFailure::Rejected(Rejection::ResultDropped { revision })
                if error.applied == Applied::Maybe =>
            {
                Ok(revision)
            }
            _ => Err(failure(error)),
        })
    }
}

fn failure(error: WriteError) -> Problem {
    match error.failure {
        _ if error.applied == Applied::Maybe => error.into(),
        WriteFailure::Moved(_)
        | WriteFailure::Rejected(Rejection::Compacted { .. })
        | WriteFailure::Rejected(Rejection::FutureRevision { .. }) => expired(),
        WriteFailure::Rejected(Rejection::LockHeld(_) | Rejection::Aborted { .. }) => {
            Code::Conflict.because(error)
        }
        _ => error.into(),
    }
}

fn expired() -> Problem {
    let detail = "the store was compacted, resized or restored since a read; read again";
    Code::TokenExpired.because(detail)
}
