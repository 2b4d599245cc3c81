//! Reads of keys whose round is over, each at a revision that its locks allow.

use std::time::Duration;

use aspen_core::runtime::memory::RequestMemory;
use aspen_core::{
    Access, Consistency, KEY_BYTES_MAX, Key, KeyValue, READ_BYTES_MAX, ReadError, ReadReply,
    Revision, VALUE_BYTES_MAX,
};
use aspen_storage::StateError;
use futures_util::future::join_all;

use super::lock_wait::{clean_now, respects_locks, wait_until_clean};
use crate::replica::Replica;

/// How long a read of keys waits for locks at the leader, which is the first to release them. It
/// holds up the other responses of its batch.
const KEYS_PATIENCE: Duration = Duration::from_millis(10);

/// The size of the largest entry.
pub(super) const ENTRY_BYTES: usize = KEY_BYTES_MAX + VALUE_BYTES_MAX;

type Keys = Vec<Key>;
pub(crate) type ReadResults = Vec<Result<ReadReply, ReadError>>;

/// The revision to read, or `None` for the newest.
type ReadRevision = Result<Option<Revision>, ReadError>;

/// Returns the revision that a read names.
pub(super) fn past(consistency: Consistency) -> Option<Revision> {
    match consistency {
        Consistency::AtRevision(revision) => Some(revision),
        Consistency::Linearizable | Consistency::Lease | Consistency::Stale => None,
    }
}

/// Chooses the revision of a read without waiting.
pub(super) fn revision_now(
    replica: &Replica,
    keys: &[Key],
    consistency: Consistency,
) -> ReadRevision {
    if keys.is_empty() || !respects_locks(consistency) {
        return Ok(past(consistency));
    }
    // A later lock does not matter to a single key: its value was current until that lock.
    let is_single = keys.len() == 1;
    let is_unlocked =
        || replica.state.locks().prepared_transactions() == 0 && !replica.prepare_gate.is_in_use();
    let revision = || (!is_single).then(|| replica.state.revision());
    let before = revision();
    if is_unlocked() && revision() == before {
        return Ok(before);
    }
    let clean = clean_now(replica, &accesses(keys))?;
    Ok((!is_single).then_some(clean))
}

fn accesses(keys: &[Key]) -> Vec<Access> {
    keys.iter().map(Access::read).collect()
}

/// Serves several reads with one call of the state machine. Returns one result for each.
pub(super) async fn read(replica: &Replica, requests: Vec<(Keys, Consistency)>) -> ReadResults {
    let revisions = requests.iter().map(|(keys, how)| revision_now(replica, keys, *how));
    let mut revisions: Vec<_> = revisions.collect();
    if revisions.iter().any(Result::is_err) && replica.is_leader() {
        Box::pin(wait_for_locked(replica, &requests, &mut revisions)).await;
    }
    let mut batch = Vec::with_capacity(requests.len());
    let checked = requests.into_iter().zip(revisions).map(|((keys, consistency), revision)| {
        revision.map(|at| batch.push((keys, at))).map(|()| consistency)
    });
    let checked: Vec<_> = checked.collect();
    let mut replies = read_state(replica, batch).await.into_iter();
    let results = checked.into_iter().map(|checked| {
        let consistency = checked?;
        let reply = replies.next().ok_or_else(|| ReadError::Bug("a read has no result".into()))?;
        reply.map_err(|error| match error {
            ReadError::Compacted { .. } if past(consistency).is_none() => compacted_meanwhile(),
            other => other,
        })
    });
    results.collect()
}

/// For a remote client, large values are read a few at a time, while there is memory for them.
async fn read_state(replica: &Replica, batch: Vec<(Keys, Option<Revision>)>) -> ReadResults {
    let convert = |reply: Result<ReadReply, StateError>| reply.map_err(ReadError::from);
    let Some(memory) = RequestMemory::current() else {
        return replica
            .timed_read(replica.state.read(batch))
            .await
            .into_iter()
            .map(convert)
            .collect();
    };
    let mut results = Vec::with_capacity(batch.len());
    while let rest @ [_, ..] = &batch[results.len()..] {
        let keys: usize = rest.iter().map(|(keys, _)| keys.len()).sum();
        let bytes_max = keys.saturating_mul(ENTRY_BYTES).min(2 * READ_BYTES_MAX);
        let read = || replica.timed_read(replica.state.read_first(rest));
        let bytes_of = |replies: &Vec<Result<ReadReply, _>>| {
            replies.iter().flatten().flat_map(|it| &it.values).flatten().map(bytes_of).sum()
        };
        match memory.respond(bytes_max, read, bytes_of).await {
            Ok(replies) if replies.is_empty() => break,
            Ok(replies) => results.extend(replies.into_iter().take(rest.len()).map(convert)),
            Err(error) => results.resize(batch.len(), Err(error.into())),
        }
    }
    results
}

/// Returns the memory that an entry takes in a response.
pub(super) fn bytes_of(entry: &KeyValue) -> usize {
    entry.len_bytes() + size_of::<KeyValue>()
}

async fn wait_for_locked(
    replica: &Replica,
    requests: &[(Keys, Consistency)],
    revisions: &mut [ReadRevision],
) {
    let mut waits = Vec::new();
    for ((keys, _), revision) in requests.iter().zip(revisions) {
        if revision.is_err() {
            waits.push(async move {
                *revision =
                    wait_until_clean(replica, &accesses(keys), KEYS_PATIENCE).await.map(Some);
            });
        }
    }
    join_all(waits).await;
}

/// The error of a read that named no revision, and lost the one chosen for it. Clients retry it.
pub(super) fn compacted_meanwhile() -> ReadError {
    ReadError::Timeout("the history was compacted during the read".into())
}
