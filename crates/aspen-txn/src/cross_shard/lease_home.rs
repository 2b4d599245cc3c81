//! The choice of a home shard for a lease that could have any.

use std::time::Duration;

use aspen_core::{Consistency, LeaseId, Participant, ReadError, ShardId, runtime};
use futures_util::stream::{FuturesUnordered, StreamExt};

use super::CrossShardStore;

/// How long a shard may be silent before the next one is probed too.
const NEXT_HOME_DELAY: Duration = Duration::from_millis(100);
const HOMES_PROBED_MAX: u32 = 16;

impl<S: Participant + ?Sized + 'static> CrossShardStore<S> {
    /// Returns a random id whose home responds. It probes with reads, because a grant that is
    /// repeated in another shard could be applied twice.
    pub(super) async fn draw_lease(&self) -> Result<LeaseId, ReadError> {
        let (drawn, router) = (LeaseId::draw_until(|_| true), self.router());
        if self.is_one_shard() {
            return Ok(drawn);
        }
        let mut shards: Vec<ShardId> = router.count().shards().collect();
        shards.rotate_left(router.shard_for_lease(drawn).get().into());
        let mut probes = FuturesUnordered::new();
        for (place, shard) in (0..HOMES_PROBED_MAX).zip(shards) {
            probes.push(self.probe_after(NEXT_HOME_DELAY * place, shard));
        }
        let mut outage = None;
        while let Some(probed) = probes.next().await {
            match probed {
                Ok(home) => {
                    return Ok(LeaseId::draw_until(|lease| router.shard_for_lease(lease) == home));
                }
                Err(error) => outage = Some(error),
            }
        }
        outage.map_or(Ok(drawn), Err)
    }

    /// Fails only in an outage. The grant reports any other problem.
    async fn probe_after(&self, delay: Duration, shard: ShardId) -> Result<ShardId, ReadError> {
        if !delay.is_zero() {
            runtime::sleep(delay).await;
        }
        let read = self.read_keys_of_shard(shard, Vec::new(), Consistency::Linearizable).await;
        read.err().filter(is_outage).map_or(Ok(shard), Err)
    }
}

pub(super) fn is_outage(error: &ReadError) -> bool {
    use ReadError::{ShardUnavailable, Timeout, Unavailable};
    matches!(error, Timeout(_) | Unavailable(_) | ShardUnavailable { .. })
}
