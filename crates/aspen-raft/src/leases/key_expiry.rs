//! Task that deletes keys whose own TTL has passed.
//!
//! It is separate from the expiry of shared leases, which waits for their holders and their homes.

use std::time::Duration;

use aspen_core::runtime::{self, BootInstant};
use aspen_core::{EXPIRE_LEASES_MAX, ExpiringLease};

use super::clock::LeaseKeeper;
use super::expiry::{TRY_AGAIN, propose};
use super::ttl_clock;
use crate::adapter::types::LeaderId;

/// The longest sleep while keys wait, because timers stop during a suspend.
const SLEEP_MAX: Duration = Duration::from_secs(1);

/// Runs for one term, until it is dropped. It is also the listener of the lease feed.
pub(super) async fn run(keeper: &LeaseKeeper, leader: LeaderId) {
    loop {
        if let Err(why) = step(keeper, leader).await {
            tracing::debug!(group = %keeper.replica.group, why, "failed to expire keys");
            runtime::sleep(TRY_AGAIN).await;
        }
    }
}

/// Returns whether keys can be deleted, which a closed shard and a full disk prevent.
pub(super) fn is_possible(keeper: &LeaseKeeper) -> bool {
    keeper.with_deadlines(|deadlines| deadlines.is_closed()) == Some(false)
        && keeper.replica.vitals.space.has_room_for_expiry()
}

async fn step(keeper: &LeaseKeeper, leader: LeaderId) -> Result<(), String> {
    keeper.update().await.map_err(|error| error.to_string())?;
    if keeper.with_keys(|keys| keys.lacks_time()) == Some(true) {
        ttl_clock::read_time(keeper).await.map_err(|error| error.to_string())?;
    }
    let now = BootInstant::now();
    let first = keeper.with_keys(|keys| keys.first_due()).flatten();
    let left = first.map(|first| first.saturating_duration_since(now));
    if left == Some(Duration::ZERO) && is_possible(keeper) {
        let due = keeper.with_keys(|keys| keys.due(now, EXPIRE_LEASES_MAX)).unwrap_or_default();
        return delete(keeper, leader, due, now).await;
    }
    // Requests may be waiting for a key that has been overwritten instead.
    keeper.moved.send_replace(());
    wait(keeper, left.map(|left| if left.is_zero() { SLEEP_MAX } else { left.min(SLEEP_MAX) }))
        .await;
    Ok(())
}

async fn wait(keeper: &LeaseKeeper, left: Option<Duration>) {
    let timer = async {
        let Some(left) = left else { return std::future::pending().await };
        runtime::sleep(left).await;
    };
    tokio::select! {
        biased;
        () = keeper.replica.state.leases().lease_feed().fed() => {}
        () = keeper.key_due.notified() => {}
        () = timer => {}
    }
}

async fn delete(
    keeper: &LeaseKeeper,
    leader: LeaderId,
    due: Vec<ExpiringLease>,
    now: BootInstant,
) -> Result<(), String> {
    let is_all = due.len() < EXPIRE_LEASES_MAX;
    let ended = propose(keeper, leader, due).await?;
    keeper.update().await.map_err(|error| error.to_string())?;
    // Requests must not wait for locked keys: the transaction that locks them may be among them.
    if (is_all || ended == 0) && is_possible(keeper) {
        keeper.with_keys(|keys| keys.note_swept(now));
    }
    keeper.moved.send_replace(());
    if ended == 0 {
        runtime::sleep(TRY_AGAIN).await;
    }
    Ok(())
}
