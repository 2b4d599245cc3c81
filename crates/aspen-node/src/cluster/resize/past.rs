//! Expiry of the shards that a resize has replaced.

use std::collections::BTreeMap;
use std::time::Duration;

use aspen_core::SHARD_ERAS_MAX;
use aspen_core::runtime::{self, Instant};

use crate::base::core::Core;
use crate::base::registry::{self, Registry};

/// How long the groups of earlier shards answer at least: longer than any request is retried.
const PAST_KEPT_MIN: Duration = Duration::from_secs(10 * 60);

/// How long after the cutover a watch may still hand out a position of the earlier shards.
const CUTOVER_GRACE: Duration = Duration::from_secs(15);

/// Returns how long earlier shards are kept.
pub(super) fn kept_for(history: Duration) -> Duration {
    (history + CUTOVER_GRACE).max(PAST_KEPT_MIN)
}

/// When this node first saw each set of earlier shards, by epoch. The registry's deadline alone
/// would let a jump of the wall clock remove them early.
#[derive(Default)]
pub(super) struct PastShardsAge(BTreeMap<u64, FirstSeen>);

struct FirstSeen {
    at: Instant,
    unix_ms: u64,
}

impl PastShardsAge {
    pub(super) fn observe(&mut self, registry: &Registry, now: Instant, now_ms: u64) {
        self.0.retain(|epoch, _| registry.past.contains_key(epoch));
        for epoch in registry.past.keys() {
            self.0.entry(*epoch).or_insert(FirstSeen { at: now, unix_ms: now_ms });
        }
    }

    /// Forgets earlier shards whose time is over; nodes then remove their files.
    pub(super) async fn forget_expired(&self, core: &Core, history: Duration) {
        let expired = |registry: &Registry| {
            let has_aged = core.meta().state().horizon() >= registry.past_revision;
            let (now, now_ms) = (runtime::now(), runtime::unix_time_ms());
            self.expired(registry, kept_for(history), has_aged, now, now_ms)
        };
        if expired(&core.registry()).is_empty() {
            return;
        }
        let decide = |registry: &Registry| {
            Ok::<_, ()>(expired(registry).iter().map(|it| registry::set_past(*it, None)).collect())
        };
        match registry::change(&core.meta(), decide).await {
            Ok(_) => core.registry.changed.notify_one(),
            Err(error) => tracing::debug!(%error, "cannot remove the old shards yet"),
        }
    }

    /// `has_aged` says that their record is older than the meta group's history, which ages across
    /// restarts. That suffices for a process that has started after the deadline.
    fn expired(
        &self,
        registry: &Registry,
        kept: Duration,
        has_aged: bool,
        now: Instant,
        now_ms: u64,
    ) -> Vec<u64> {
        let surplus = (registry.past.len() + 1).saturating_sub(SHARD_ERAS_MAX);
        let expired = registry.past.iter().enumerate().filter(|(place, (epoch, (past, _)))| {
            let is_old = |seen: &FirstSeen| {
                now.saturating_duration_since(seen.at) >= kept
                    || (has_aged && past.until_ms <= seen.unix_ms)
            };
            *place < surplus || (past.until_ms <= now_ms && self.0.get(epoch).is_some_and(is_old))
        });
        expired.map(|(_, (epoch, _))| *epoch).collect()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use aspen_core::{NodeId, Revision, ShardEra, ShardMap};
    use aspen_sharding::{ShardCount, Topology};

    use super::*;
    use crate::base::registry::PastShards;

    #[tokio::test]
    async fn a_jump_of_the_wall_clock_does_not_expire_earlier_shards() {
        let topology = Topology::founding(ShardCount::ONE, &[NodeId::new(1)].into()).unwrap();
        let era = ShardEra { map: ShardMap::from(&topology), since: Revision::ZERO };
        let past = [(1, (PastShards { era, until_ms: 100 }, topology.into()))].into();
        let registry = Registry { past, ..Registry::default() };
        let (mut age, now, kept) = (PastShardsAge::default(), runtime::now(), PAST_KEPT_MIN);
        age.observe(&registry, now, 0);
        assert!(age.expired(&registry, kept, true, now, u64::MAX).is_empty());
        assert!(age.expired(&registry, kept, true, now + kept, 99).is_empty());
        assert_eq!(age.expired(&registry, kept, false, now + kept, 100), [1]);

        let mut restarted = PastShardsAge::default();
        restarted.observe(&registry, now, 100);
        assert!(restarted.expired(&registry, kept, false, now, 100).is_empty());
        assert_eq!(restarted.expired(&registry, kept, true, now, 100), [1]);
    }
}
