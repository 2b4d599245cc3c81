//! Reads that meet the locks of cross-shard transactions.
//!
//! Such a transaction takes effect when it is decided, but gets its revision here only when it is
//! finished. The revisions in between lack it, and may contain later writes. A read therefore needs
//! a *clean* revision, at which none of its keys had an exclusive lock.
//!
//! A lock is held for a round or two, unless its coordinator is gone; then a client has to resolve
//! the transaction. Waiting here costs a reader less than a refusal and a retry.

use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_core::{Access, Consistency, KeyRange, LockHeld, ReadError, Revision};

use crate::replica::Replica;

/// How long a read of a range, or a read that was overtaken, waits for locks.
const PATIENCE: Duration = Duration::from_millis(500);

/// How long a follower waits for a clean range. Only the leader can hold back new locks.
const FOLLOWER_PATIENCE: Duration = Duration::from_millis(50);

/// How often a waiting read checks its locks at most, and at least.
const CHECK_PAUSE: Duration = Duration::from_millis(1);
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Returns whether a read must see every transaction that may have been acknowledged.
pub(super) fn respects_locks(consistency: Consistency) -> bool {
    matches!(consistency, Consistency::Linearizable | Consistency::Lease)
        && !runtime::planted("read-ignores-lock")
}

/// Returns the current revision if it is clean.
pub(super) fn clean_now(replica: &Replica, accesses: &[Access]) -> Result<Revision, LockHeld> {
    let clean = replica.state.locks().clean_revision(accesses);
    if clean.is_err() {
        replica.lock_contended.notify_one();
    } else if replica.prepare_gate.is_in_use() {
        replica.prepare_gate.served(accesses, runtime::now());
    }
    clean
}

/// Waits for a revision that is clean for a range.
pub(super) async fn clean_range(
    replica: &Replica,
    range: &KeyRange,
) -> Result<Revision, ReadError> {
    let accesses = [Access::read_range(range)];
    if runtime::planted("scan-ignores-later-locks") {
        wait_for_earlier_locks(replica, &accesses).await?;
        return Ok(replica.state.revision());
    }
    if let Ok(revision) = clean_now(replica, &accesses) {
        return Ok(revision);
    }
    let patience = if replica.is_leader() { PATIENCE } else { FOLLOWER_PATIENCE };
    wait_until_clean(replica, &accesses, patience).await
}

/// Waits for a clean revision. A read that is overtaken waits longer than `patience`.
pub(super) async fn wait_until_clean(
    replica: &Replica,
    accesses: &[Access],
    patience: Duration,
) -> Result<Revision, ReadError> {
    let (state, gate, began) = (&replica.state, &replica.prepare_gate, runtime::now());
    let is_locked_by =
        |prepares| state.locks().lock_on(&mut accesses.iter().cloned(), prepares).is_some();
    loop {
        let applied = replica.applied.end();
        let held = match clean_now(replica, accesses) {
            Ok(revision) => return Ok(revision),
            Err(held) => held,
        };
        let is_overtaken = replica.is_leader()
            && gate.blocked(accesses, state.locks().prepares(), is_locked_by, runtime::now());
        let deadline = began + if is_overtaken { PATIENCE } else { patience };
        if !wait_for_entry(replica, applied, deadline).await {
            // An overtaken read has nothing to resolve, and every client retries this error.
            return Err(if is_overtaken {
                ReadError::Overloaded(held.to_string())
            } else {
                held.into()
            });
        }
    }
}

/// Waits for the locks that exist now. The state then includes every transaction that was
/// acknowledged before the call, but its revision need not be clean.
pub(crate) async fn wait_for_earlier_locks(
    replica: &Replica,
    accesses: &[Access],
) -> Result<(), LockHeld> {
    let (prepares, deadline) = (replica.state.locks().prepares(), runtime::now() + PATIENCE);
    loop {
        let applied = replica.applied.end();
        let Some(held) = replica.state.locks().lock_on(&mut accesses.iter().cloned(), prepares)
        else {
            return Ok(());
        };
        replica.lock_contended.notify_one();
        if !wait_for_entry(replica, applied, deadline).await {
            return Err(held);
        }
    }
}

/// Waits until the locks are worth another check. Returns false if the deadline has passed.
async fn wait_for_entry(replica: &Replica, index: u64, deadline: Instant) -> bool {
    let remaining = deadline.saturating_duration_since(runtime::now());
    if remaining.is_zero() {
        return false;
    }
    runtime::sleep(CHECK_PAUSE).await;
    let _ = runtime::timeout(remaining.min(CHECK_INTERVAL), replica.applied.wait_for(index)).await;
    true
}
