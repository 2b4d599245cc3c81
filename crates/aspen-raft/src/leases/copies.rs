//! Deadlines of lease copies, which follow those of their homes.
//!
//! A copy is granted with the whole TTL, however little the lease has left at its home. Moving its
//! deadline forward is always safe, because the home is asked again before the copy ends.

use std::time::Duration;

use aspen_core::{LeaseId, runtime};
use futures_util::future::join_all;

use super::clock::LeaseKeeper;
use super::deadlines::HomeCheck;
use super::expiry::{HOME_ASKED_AGAIN_AFTER, HOMES_ASKED_MAX};

/// Compares newly granted leases with their homes, until it is dropped.
pub(super) async fn follow_homes(keeper: &LeaseKeeper) {
    // A starting node sets them after its groups are open.
    while keeper.replica.lease_homes.get().is_none() {
        runtime::sleep(HOME_ASKED_AGAIN_AFTER).await;
    }
    loop {
        let leases = keeper.with_deadlines(|it| it.take_unchecked(HOMES_ASKED_MAX));
        let leases = leases.unwrap_or_default();
        if leases.is_empty() {
            keeper.unchecked.notified().await;
            continue;
        }
        let answered = join_all(leases.into_iter().map(|it| follow(keeper, it))).await;
        if answered.contains(&false) {
            runtime::sleep(HOME_ASKED_AGAIN_AFTER).await;
        }
    }
}

/// Returns whether the home answered.
async fn follow(keeper: &LeaseKeeper, (lease, check): (LeaseId, HomeCheck)) -> bool {
    match remaining_elsewhere(keeper, lease, check).await {
        Ok(Some(remaining)) => {
            let at_home = keeper.now() + remaining;
            keeper.with_deadlines(|deadlines| deadlines.follow_home(lease, at_home));
            keeper.shortened.notify_one();
        }
        // A lease that its home does not know belongs to this shard alone.
        Ok(None) => {}
        Err(error) => {
            tracing::debug!(group = %keeper.replica.group, %lease, error, "cannot ask home shard");
            keeper.with_deadlines(|it| it.check_again(lease));
            return false;
        }
    }
    true
}

async fn remaining_elsewhere(
    keeper: &LeaseKeeper,
    lease: LeaseId,
    check: HomeCheck,
) -> Result<Option<Duration>, String> {
    let Some(homes) = keeper.replica.lease_homes.get() else { return Ok(None) };
    let homes = homes.upgrade().ok_or("the node is stopping")?;
    if homes.is_home(keeper.replica.group, lease).ok_or("the shards are not known yet")? {
        return Ok(None);
    }
    let remaining = homes.remaining(lease).await?;
    if remaining.is_some() || check == HomeCheck::Prompt {
        return Ok(remaining);
    }
    // Nothing else tells a copy from a lease of this shard alone.
    let ttl_ms = keeper.with_deadlines(|it| it.ttl_ms(lease)).flatten();
    Ok((ttl_ms.is_some() && homes.last_ttl_ms(lease).await? == ttl_ms).then_some(Duration::ZERO))
}
