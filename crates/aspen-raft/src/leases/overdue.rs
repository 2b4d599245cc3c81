//! Keeps requests from seeing keys whose TTL has passed.
//!
//! A key exists until its deletion is applied, so the leader makes requests wait for that. While no
//! key is due, the check is one comparison.

use std::time::Duration;

use aspen_core::runtime::{self, BootInstant};
use aspen_core::{LeaseId, ReadError, ReadReply};

use super::clock::{LeaseKeeper, stopped};
use super::key_expiry;
use crate::metrics::is_sole_voter;

/// How long a key may await its deletion before gets of other keys wait for it. Without it, they
/// would always wait in a shard whose keys expire all the time.
pub(crate) const GET_GRACE: Duration = Duration::from_millis(10);

/// How long a request waits before it is refused. Its client then retries.
pub(super) const PATIENCE: Duration = Duration::from_secs(1);

/// Waits until the keys are deleted that were due before this term, or for longer than `grace`.
/// Returns at once if this replica does not lead, or cannot delete keys.
pub(crate) async fn catch_up(keeper: &LeaseKeeper, grace: Duration) -> Result<(), ReadError> {
    match keeper.any_key_due() {
        Some(now) if !is_caught_up(keeper, now, grace) => {
            Box::pin(catch_up_to(keeper, now, grace)).await
        }
        _ => Ok(()),
    }
}

/// Returns whether [`catch_up`] would not wait at `now`.
pub(crate) fn is_caught_up(keeper: &LeaseKeeper, now: BootInstant, grace: Duration) -> bool {
    keeper.with_keys(|keys| keys.is_behind(now, grace)) == Some(false)
}

/// Returns whether stale reads must miss expired keys too. A single voter has no leader to lag
/// behind, so only a full disk or a closed shard excuses it.
pub(crate) fn binds_stale_reads(keeper: &LeaseKeeper) -> bool {
    let replica = &keeper.replica;
    keeper.may_have_due_keys()
        && replica.state.leases().has_private()
        && replica.vitals.space.has_room_for_expiry()
        && replica.state.resize_number().is_none()
        && replica.with_metrics(is_sole_voter)
}

/// Like [`catch_up`], for the keys that were due at `instant`. Fails if this replica does not lead.
pub(crate) async fn catch_up_to(
    keeper: &LeaseKeeper,
    instant: BootInstant,
    grace: Duration,
) -> Result<(), ReadError> {
    let deleted = async {
        let leader = keeper.wait_for_term().await?;
        let mut moved = keeper.moved.subscribe();
        loop {
            keeper.update().await?;
            keeper.check_term(leader)?;
            let is_behind = keeper.with_keys(|keys| keys.is_behind(instant, grace)) == Some(true);
            if !is_behind || !key_expiry::is_possible(keeper) {
                return Ok(());
            }
            keeper.key_due.notify_one();
            moved.changed().await.map_err(|_| stopped())?;
        }
    };
    let late = || {
        let group = keeper.replica.group;
        ReadError::Unavailable(format!(
            "the leader of {group} has no majority yet, or is still deleting expired keys; try again"
        ))
    };
    let patience = PATIENCE + keeper.replica.vitals.answer_delay();
    runtime::timeout(patience, deleted).await.map_err(|_| late())?
}

/// Returns whether a full disk keeps expired keys from being deleted.
pub(crate) fn is_stuck(keeper: &LeaseKeeper) -> bool {
    !keeper.replica.vitals.space.has_room_for_expiry()
        && keeper.any_key_due().is_some_and(|now| !is_caught_up(keeper, now, Duration::ZERO))
}

/// Fails while keys [are stuck](is_stuck). It is for requests whose keys are not [checked](check)
/// one by one.
pub(crate) fn require_none_stuck(keeper: &LeaseKeeper) -> Result<(), ReadError> {
    (!is_stuck(keeper)).ok_or_else(|| {
        let group = keeper.replica.group;
        ReadError::Unavailable(format!(
            "keys of {group} have expired, but its disk is too full to delete them; free some \
             space, or read with stale consistency"
        ))
    })
}

fn private_leases(reply: &ReadReply) -> impl Iterator<Item = LeaseId> {
    reply.values.iter().flatten().filter_map(|entry| entry.lease).filter(|it| it.is_private())
}

/// Returns whether every key of a reply is known to have had time left at `instant`.
pub(crate) fn is_live(keeper: &LeaseKeeper, reply: &ReadReply, instant: BootInstant) -> bool {
    let remaining = |lease| keeper.with_keys(|keys| keys.remaining(lease, instant)).flatten();
    private_leases(reply).all(|lease| remaining(lease) > Some(Duration::ZERO))
}

/// Fails if a reply has a key that was due at `instant`.
pub(crate) fn check(
    keeper: &LeaseKeeper,
    reply: &ReadReply,
    instant: BootInstant,
) -> Result<(), ReadError> {
    let remaining = |lease| keeper.with_keys(|keys| keys.remaining(lease, instant)).flatten();
    if private_leases(reply).any(|lease| remaining(lease) == Some(Duration::ZERO)) {
        let detail = "the key has expired, but a full disk, a transaction, a resize or a restore \
                      delays its deletion; try again";
        return Err(ReadError::Unavailable(detail.to_owned()));
    }
    Ok(())
}

/// See [`crate::Group::overdue_keys_deleted`].
pub(crate) async fn wait_until_deleted(keeper: &LeaseKeeper) {
    let (replica, now) = (&keeper.replica, BootInstant::now());
    while replica.leader().is_some()
        && replica.with_metrics(is_sole_voter)
        && catch_up_to(keeper, now, Duration::ZERO).await.is_err()
    {
        runtime::sleep(Duration::from_millis(2)).await;
    }
}
