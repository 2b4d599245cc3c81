//! The beginning of a restore, which closes every shard or none, and its end, which opens them.

use std::time::Duration;

use aspen_core::runtime::Backoff;
use aspen_core::{
    Consistency, KeyRange, LEASE_TTL_MS_MIN, LeaseGrant, LeaseId, LoadId, LoadStep, Projection,
    Rejection, Revision, ScanRequest, ShardId, WriteError, WriteFailure, runtime,
};
use futures_util::future::{join_all, try_join_all};

use crate::lease_ttls::ttl_of;
use crate::{BackupError, StoreShard, StoreShards};

/// How long to wait for transactions that hold locks.
const WAIT: Duration = Duration::from_secs(20);

/// Closes all shards to others, none of which may hold a key of the range; answers whether the same
/// load had closed some before. If a shard refuses, all others are open.
pub(crate) async fn close(
    store: &StoreShards,
    load: LoadId,
    range: &KeyRange,
    revision: Revision,
) -> Result<bool, BackupError> {
    let give_up = runtime::now() + WAIT;
    let mut backoff = Backoff::new(10, 500);
    loop {
        let error = match try_close(store, load, range, revision).await {
            Err(BackupError::Write(error)) if is_locked(&error) => error,
            Ok(is_continued) if *range == KeyRange::all() => {
                mark(store, load, LeaseId::WHOLE_RESTORE).await?;
                return Ok(is_continued);
            }
            closed => return closed,
        };
        let pause = backoff.pause();
        if runtime::now() + pause > give_up {
            return Err(error.into());
        }
        runtime::sleep(pause).await;
        // Its own read waits for locks, and resolves those that were left behind.
        let projection = Projection::KeysOnly;
        let first = ScanRequest { limit: 1, projection, ..ScanRequest::new(KeyRange::all()) };
        store.probe(first).await?;
    }
}

async fn try_close(
    store: &StoreShards,
    load: LoadId,
    range: &KeyRange,
    revision: Revision,
) -> Result<bool, BackupError> {
    let begin = || LoadStep::Begin { load, range: range.clone(), revision };
    // A shard that holds keys refuses, unless they are of an earlier attempt. So it is asked before
    // any other is closed.
    let (mut filled, mut empty) = (Vec::new(), Vec::new());
    for target in Target::all(store) {
        match target.is_empty(range, Consistency::Stale).await? {
            true => empty.push(target),
            false => filled.push(target),
        }
    }
    let mut closed = join_all(filled.iter().map(|target| target.group.load(begin()))).await;
    if closed.iter().all(Result::is_ok) {
        closed.extend(join_all(empty.iter().map(|target| target.group.load(begin()))).await);
    }
    let Some(refused) = closed.iter().find_map(|closed| closed.as_ref().err()) else {
        return Ok(closed.iter().flatten().any(|is_repeated| *is_repeated));
    };
    // Earlier attempts may have closed shards too. No lease ends there, so a pin in another shard
    // would refuse every further attempt. What has been loaded stays closed.
    let may_be_loaded = closed[..filled.len()].iter().any(|it| !it.as_ref().is_err_and(is_refused));
    if !may_be_loaded {
        try_join_all(empty.iter().map(|target| target.end_if_empty(load, range))).await?;
    }
    Err(refused.clone().into())
}

/// A shard, or the etcd keyspace, that a restore closes.
struct Target<'a> {
    keyspace: &'a StoreShards,
    shard: ShardId,
    group: &'a dyn StoreShard,
}

impl<'a> Target<'a> {
    fn all(store: &'a StoreShards) -> Vec<Self> {
        let of_keyspace = |keyspace: &'a StoreShards| {
            keyspace.iter().map(move |(shard, group)| Self { keyspace, shard, group: &**group })
        };
        store.keyspaces().flat_map(of_keyspace).collect()
    }

    async fn is_empty(
        &self,
        range: &KeyRange,
        consistency: Consistency,
    ) -> Result<bool, BackupError> {
        let projection = Projection::KeysOnly;
        let first =
            ScanRequest { limit: 1, projection, consistency, ..ScanRequest::new(range.clone()) };
        let page = self.keyspace.scan_shard(self.shard, first).await?;
        Ok(page.is_none_or(|page| page.entries.is_empty()))
    }

    async fn end_if_empty(&self, load: LoadId, range: &KeyRange) -> Result<(), BackupError> {
        if !self.is_empty(range, Consistency::Linearizable).await.unwrap_or(false) {
            return Ok(());
        }
        match self.group.load(LoadStep::End { load: Some(load) }).await {
            Err(error) if !is_refused(&error) => Err(error.into()),
            _ => Ok(()),
        }
    }
}

/// Opens all shards once everything is loaded. An open shard refuses a rerun, so the others first
/// get a lease by which [`is_loaded`] recognises this stage. It also tells their leaders that the
/// restore was not refused, so that they renew all leases.
pub(crate) async fn open(store: &StoreShards, load: LoadId) -> Result<(), BackupError> {
    mark(store, load, loaded_mark(load)).await?;
    let shards = || store.groups().into_iter();
    try_join_all(shards().map(|shard| shard.load(LoadStep::End { load: Some(load) }))).await?;
    for lease in [loaded_mark(load), LeaseId::WHOLE_RESTORE] {
        // If this fails, the lease expires.
        join_all(shards().filter_map(|shard| Some(shard.pins()?.revoke(lease)))).await;
    }
    Ok(())
}

/// Grants a lease in the shards that are closed, where it lasts until they open.
async fn mark(store: &StoreShards, load: LoadId, lease: LeaseId) -> Result<(), WriteError> {
    let leases = vec![LeaseGrant { lease, ttl_ms: LEASE_TTL_MS_MIN }];
    let step = LoadStep::Add { load, leases, entries: Vec::new() };
    let granted = join_all(store.groups().into_iter().map(|shard| shard.load(step.clone()))).await;
    granted.into_iter().filter_map(Result::err).find(|it| !is_refused(it)).map_or(Ok(()), Err)
}

/// Returns whether an earlier attempt was interrupted while it opened the shards.
pub(crate) async fn is_loaded(store: &StoreShards, load: LoadId) -> Result<bool, BackupError> {
    let asked = store.groups().into_iter().map(|shard| async move {
        if ttl_of(&**shard, loaded_mark(load)).await?.is_none() {
            return Ok(false);
        }
        match shard.load(LoadStep::Seal { load }).await {
            Ok(_) => Ok(true),
            Err(error) if is_refused(&error) => Ok(false),
            Err(error) => Err(BackupError::from(error)),
        }
    });
    Ok(try_join_all(asked).await?.contains(&true))
}

fn loaded_mark(load: LoadId) -> LeaseId {
    LeaseId::drawn(load.mark().get())
}

/// Whether a shard is not being loaded by this restore.
fn is_refused(error: &WriteError) -> bool {
    matches!(error.failure, WriteFailure::Rejected(Rejection::Invalid(_) | Rejection::LockHeld(_)))
}

fn is_locked(error: &WriteError) -> bool {
    matches!(&error.failure, WriteFailure::Rejected(Rejection::LockHeld(_)))
}
