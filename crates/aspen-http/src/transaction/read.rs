//! Reads that see one consistent state, also across shards.

use std::sync::Arc;

use aspen_client::txn::{Database, TransactionError};
use aspen_core::{
    Consistency, Key, KeyRange, KeyValue, KeyValueStore, Position, ReadError, ReadRequest,
    Revision, ScanPage, ScanRequest, ShardRevisions,
};

use super::{Token, commit};
use crate::clients::Caller;
use crate::problem::{Code, Problem, Result};

/// After this many conflicts, a read takes a snapshot, which may briefly hold back writers.
const OPTIMISTIC_ATTEMPTS: u32 = 3;

type Found = (Vec<Option<KeyValue>>, Token);

pub(crate) async fn read_keys(caller: &Caller, keys: &[Key]) -> Result<Found> {
    match read_optimistically(caller, keys).await {
        Err(problem) if has_changed(&problem) => {}
        result => return result,
    }
    let ranges = keys.iter().map(KeyRange::single).collect();
    let snapshot = caller.database.snapshot_of_ranges(ranges).await?;
    let found = snapshot.get_many(keys).await?;
    let token = Token::of_keys(snapshot.position().clone(), keys, &found);
    Ok((found, token))
}

async fn read_optimistically(caller: &Caller, keys: &[Key]) -> Result<Found> {
    let mut attempts = OPTIMISTIC_ATTEMPTS;
    loop {
        match read_and_validate(caller, keys).await {
            Err(problem) if has_changed(&problem) && attempts > 1 => attempts -= 1,
            result => return result,
        }
    }
}

fn has_changed(problem: &Problem) -> bool {
    matches!(problem.code, Code::Conflict | Code::TokenExpired)
}

async fn read_and_validate(caller: &Caller, keys: &[Key]) -> Result<Found> {
    let (found, position) = match read_shards(caller.database.store(), keys.to_vec()).await {
        Err(moved @ ReadError::Moved(_)) => return Err(Code::Conflict.because(moved)),
        read => read?,
    };
    let token = Token::of_keys(position, keys, &found);
    if token.position.revision() == Revision::OF_SEVERAL_SHARDS {
        commit(caller, std::slice::from_ref(&token), &[]).await?;
    }
    Ok((found, token))
}

/// Reads each shard at its own latest revision.
async fn read_shards(
    store: &Arc<dyn KeyValueStore>,
    keys: Vec<Key>,
) -> Result<(Vec<Option<KeyValue>>, Position), ReadError> {
    let store = fixed(store, None).await?;
    if let Some(shards) = store.shards() {
        let read = shards.read_at(keys, &Default::default()).await?;
        return Ok((read.found, ShardRevisions::from(read.revisions).into()));
    }
    let reply = store.read(ReadRequest { keys, consistency: Consistency::Linearizable }).await?;
    Ok((reply.values, reply.revision.into()))
}

/// Reads a page at a position, or else at a new snapshot of the range.
pub(crate) async fn scan(
    store: &Arc<dyn KeyValueStore>,
    request: ScanRequest,
    at: Option<Position>,
) -> Result<(ScanPage, Position)> {
    if at.is_none() && store.sole_shard(&request.range).is_some() {
        let page = store.scan(request.clone()).await?;
        // A resize may have split the range meanwhile.
        if page.revision != Revision::OF_SEVERAL_SHARDS {
            let position = page.revision.into();
            return Ok((page, position));
        }
    }
    let database = Database::new(store.clone());
    let snapshot = match at {
        Some(position) => database.resume_snapshot(position, request.range.clone()),
        None => database.snapshot_of(&request.range).await?,
    };
    let page = snapshot.scan(request).await.map_err(read_error)?;
    Ok((page, snapshot.position().clone()))
}

/// Converts the error of a snapshot's read, which has nothing to do with a transaction.
pub(crate) fn read_error(error: TransactionError) -> ReadError {
    match error {
        TransactionError::Read(error) => error,
        TransactionError::Invalid(invalid) => invalid.into(),
        TransactionError::Compacted { read_revision, horizon } => {
            ReadError::Compacted { requested: read_revision, horizon }
        }
        other => ReadError::Bug(other.to_string()),
    }
}

/// Returns the store with shards that a concurrent resize does not change.
pub(super) async fn fixed(
    store: &Arc<dyn KeyValueStore>,
    at: Option<&Position>,
) -> Result<Arc<dyn KeyValueStore>, ReadError> {
    Ok(store.with_fixed_shards(at).await?.unwrap_or_else(|| store.clone()))
}
