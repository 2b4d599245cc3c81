//! Redirects of reads that would wait for a lagging follower.

use std::pin::pin;
use std::time::Duration;

use aspen_core::{ReadError, runtime};

use crate::replica::Replica;

/// The lag at which a read of a revision is redirected. Clients spread these over all replicas.
pub(super) const REVISION_LAG_MAX: Duration = Duration::from_millis(100);

/// The same for reads of the newest state. A client may have sent one here because it cannot reach
/// the leader, so this is above the lag that flow control allows.
pub(super) const NEWEST_LAG_MAX: Duration = Duration::from_millis(500);

const LAG_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Waits for a ReadIndex round, unless this replica is `lag_max` behind a live leader.
pub(super) async fn unless_lagging<T>(
    replica: &Replica,
    lag_max: Duration,
    round: impl Future<Output = T>,
) -> Result<T, ReadError> {
    let mut round = pin!(round);
    while !replica.is_leader() {
        if replica.read_lag() >= lag_max && replica.heard.is_within(replica.options.lease()) {
            replica.check_storage()?;
            return Err(replica.not_leader().into());
        }
        if let Ok(result) = runtime::timeout(LAG_CHECK_INTERVAL, &mut round).await {
            return Ok(result);
        }
    }
    Ok(round.await)
}
