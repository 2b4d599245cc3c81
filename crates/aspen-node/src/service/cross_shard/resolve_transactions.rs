//! Resolution of transactions over several shards whose coordinators are gone, in the shards that
//! this node leads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aspen_client::Client;
use aspen_client::txn::CrossShardStore;
use aspen_core::access::TicketTag;
use aspen_core::runtime::{self, Instant};
use aspen_core::{LockHeld, ReadError, ShardId, ShardMap, TransactionId};
use aspen_sharding::Topology;
use futures_util::future::join_all;

use super::CrossShardState;
use crate::base::core::Core;

/// How often to check for held transactions. Shorter finds abandoned ones sooner.
const CHECK_EVERY: Duration = Duration::from_millis(500);

/// How long a transaction may keep an expired lease from ending, whatever its `lock_ms`.
const BLOCKS_EXPIRY_MAX: Duration = CHECK_EVERY;

/// How long renewals may keep a transaction: enough for the largest one at 2 Mbit/s.
const RENEWED_TIME_MAX: Duration = Duration::from_secs(5 * 60);

/// How long resolving may take before the next check: a shard that does not answer must not delay
/// the transactions of others.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Transactions that were held for too long, by shard.
type Overdue = BTreeMap<ShardId, Vec<LockHeld>>;

/// When this node first saw each transaction that its replicas hold. Followers count too, so that a
/// change of leader does not restart the wait.
#[derive(Default)]
struct HeldSince(BTreeMap<(ShardId, TransactionId), Instant>);

/// A transaction that a replica on this node holds.
struct Held {
    shard: ShardId,
    lock: LockHeld,
    /// How long it may be held before this node resolves it; `None` on a follower.
    patience: Option<Duration>,
}

/// Checks and resolves until it is dropped. While nothing is held, this costs no request.
pub(crate) async fn resolve_abandoned(
    core: Arc<Core>,
    cross_shard: Arc<CrossShardState>,
    client: Client,
) {
    let mut seen = HeldSince::default();
    loop {
        let _ =
            runtime::timeout(CHECK_EVERY, cross_shard.waiting_snapshots.overdue.notified()).await;
        cross_shard.renewed_locks.drop_expired();
        let Some(topology) = core.topology() else { continue };
        let overdue = seen.overdue(held(&core, &cross_shard, &topology).await, runtime::now());
        if overdue.is_empty() {
            continue;
        }
        let timeout = RESOLVE_TIMEOUT + core.slow_disk_allowance();
        match runtime::timeout(timeout, resolve(&client, &topology, overdue)).await {
            Ok(Ok(0)) | Err(_) => {}
            Ok(Ok(resolved)) => {
                tracing::info!(settled = resolved, "abandoned transactions are settled")
            }
            Ok(Err(error)) => tracing::debug!(%error, "cannot resolve abandoned transactions yet"),
        }
    }
}

async fn held(core: &Core, cross_shard: &CrossShardState, topology: &Topology) -> Vec<Held> {
    let mut held = Vec::new();
    for placement in topology.shards_of(core.node) {
        let Some(group) = core.host.group(placement.group) else { continue };
        let locks = group.state().locks().held_transactions();
        if locks.is_empty() {
            continue;
        }
        let leads = group.leader() == Some(core.node);
        let blocking = group.transactions_blocking_expiry().await;
        let overdue = cross_shard.waiting_snapshots.overdue_ticket(group.id());
        let is_closed = group.state().resize_number().is_some();
        let allowance = core.slow_disk_allowance();
        held.extend(locks.into_iter().map(|lock| {
            let mut patience = Duration::from_millis(lock.lock_ms) + allowance;
            if is_closed || (overdue.is_some() && overdue == TicketTag::of(&lock.holder.nonce)) {
                // It blocks every client's writes.
                patience = Duration::ZERO;
            } else if blocking.contains(&lock.holder) {
                patience = patience.min(BLOCKS_EXPIRY_MAX);
            } else if topology.shards().len() > 1
                && cross_shard.renewed_locks.contains(&lock.holder)
            {
                patience = RENEWED_TIME_MAX;
            }
            Held { shard: placement.shard, lock, patience: leads.then_some(patience) }
        }));
    }
    held
}

impl HeldSince {
    /// Returns the transactions that have been held for too long. Forgets those that are not held.
    fn overdue(&mut self, held: Vec<Held>, now: Instant) -> Overdue {
        let before = std::mem::take(&mut self.0);
        let mut overdue = Overdue::new();
        for Held { shard, lock, patience } in held {
            let since = before.get(&(shard, lock.holder)).copied().unwrap_or(now);
            self.0.insert((shard, lock.holder), since);
            if patience.is_some_and(|it| now.saturating_duration_since(since) >= it) {
                overdue.entry(shard).or_default().push(lock);
            }
        }
        overdue
    }
}

async fn resolve(
    client: &Client,
    topology: &Topology,
    overdue: Overdue,
) -> Result<usize, ReadError> {
    // Not the client's cached shards: old shards accept these steps, so it never refreshes them.
    let store = CrossShardStore::over(&client.sharded_at(&ShardMap::from(topology))?);
    let resolved = overdue.into_iter().map(|(shard, held)| store.resolve(shard, held));
    Ok(join_all(resolved).await.into_iter().sum())
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHARD: ShardId = ShardId::new(1);

    fn held(begun_ms: u64) -> Held {
        let holder = TransactionId { begun_ms, nonce: [0; 16] };
        let lock = LockHeld { holder, coordinator: ShardId::new(2), lock_ms: 1_000 };
        Held { shard: SHARD, lock, patience: Some(Duration::from_secs(1)) }
    }

    #[test]
    fn what_is_held_is_overdue_once_it_was_seen_for_long_enough() {
        let began = runtime::now();
        let at = |seconds| began + Duration::from_secs(seconds);
        let mut seen = HeldSince::default();
        assert_eq!(seen.overdue(vec![held(1)], at(0)), Overdue::new());
        let first = Overdue::from([(SHARD, vec![held(1).lock])]);
        assert_eq!(seen.overdue(vec![held(1), held(2)], at(1)), first);
        assert_eq!(seen.overdue(Vec::new(), at(2)), Overdue::new());
        assert_eq!(seen.overdue(vec![held(2)], at(3)), Overdue::new(), "it came again");
    }

    #[test]
    fn a_new_leader_counts_its_time_as_a_follower() {
        let (began, mut seen) = (runtime::now(), HeldSince::default());
        let later = began + Duration::from_secs(1);
        for now in [began, later] {
            assert_eq!(seen.overdue(vec![Held { patience: None, ..held(1) }], now), Overdue::new());
        }
        let first = Overdue::from([(SHARD, vec![held(1).lock])]);
        assert_eq!(seen.overdue(vec![held(1)], later), first);
    }
}
