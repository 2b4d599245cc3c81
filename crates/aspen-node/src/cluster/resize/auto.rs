//! Automatic growth: the meta group's leader announces a resize, and starts it once that is safe.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::request::RequestError;
use aspen_core::request::growth::{GetGrowth, GrowthPlan, GrowthPolicy, GrowthStatus, SetGrowth};
use aspen_core::runtime::{self, Instant};
use aspen_core::{Caller, ResizePhase};
use aspen_sharding::ShardCount;
use aspen_sharding::placement::needed_shards;
use parking_lot::Mutex;

use super::space::{MIB, Space};
use super::{Resizer, requests};
use crate::base::core::Core;
use crate::base::millis;
use crate::base::registry::{self, Registry, ResizeRecord};
use crate::cluster::placement::node_views;

/// The cluster is examined ten times during a notice, within these limits.
const CHECK_INTERVAL_MIN: Duration = Duration::from_secs(1);
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// Whatever cancelled a resize would probably cancel the next one too.
const PAUSE_AFTER_CANCEL_MS: u64 = 24 * 60 * 60 * 1_000;

/// The policy and the number of shards that this node has announced, and since when.
#[derive(Default)]
pub(crate) struct Notice(Mutex<Option<(GrowthPolicy, u16, Instant)>>);

impl Notice {
    /// Returns the rest of the notice. It starts again whenever the plan changes.
    fn remaining_ms(&self, policy: GrowthPolicy, shards: u16, reason: &str) -> u64 {
        let mut notice = self.0.lock();
        notice.take_if(|(known, count, _)| (*known, *count) != (policy, shards));
        let (.., since) = notice.get_or_insert_with(|| {
            tracing::info!(shards, reason, policy.notice_ms, "automatic growth plans a resize");
            (policy, shards, runtime::now())
        });
        policy.notice_ms.saturating_sub(millis(runtime::elapsed(*since)))
    }

    fn withdraw(&self) {
        *self.0.lock() = None;
    }
}

/// Starts resizes while this node leads the meta group, until it is dropped.
pub(crate) async fn grow(core: Arc<Core>, resizer: Arc<Resizer>) {
    let mut checked = None::<Instant>;
    loop {
        runtime::sleep(CHECK_INTERVAL_MIN).await;
        let registry = core.registry();
        let Some(policy) = registry.growth else {
            resizer.notice.withdraw();
            continue;
        };
        let interval = Duration::from_millis(policy.notice_ms / 10).min(CHECK_INTERVAL_MAX);
        // The notice keeps running while another node leads.
        if !core.leads_meta() || checked.is_some_and(|at| runtime::elapsed(at) < interval) {
            continue;
        }
        checked = Some(runtime::now());
        let planned = plan(&core, &resizer, &registry, policy).await;
        if let Some(GrowthPlan { shards, reason, starts_in_ms: 0, obstacle: None }) = planned {
            match requests::start_as_planned(&core, &resizer, &registry, shards).await {
                Ok(()) => tracing::info!(shards, reason, "automatic growth has started a resize"),
                Err(error) => tracing::warn!(shards, %error, "automatic growth will try again"),
            }
        }
    }
}

async fn plan(
    core: &Core,
    resizer: &Resizer,
    registry: &Registry,
    policy: GrowthPolicy,
) -> Option<GrowthPlan> {
    if registry.resize.as_ref().is_some_and(ResizeRecord::is_under_way) {
        resizer.notice.withdraw();
        return None;
    }
    let space = Space::measure(core, &resizer.guard).await;
    let nodes = node_views(registry, &|_| true).values().filter(|node| !node.draining).count();
    let needed = needed_shards(&policy, &space.shard_sizes(registry), nodes);
    let Some((count, reason)) = needed else {
        resizer.notice.withdraw();
        return None;
    };
    let starts_in_ms = resizer.notice.remaining_ms(policy, count.get(), &reason);
    let is_at_rest = resizer.placement.result.lock().status_at(registry.revision).at_rest;
    let mut obstacle = find_obstacle(registry, policy, &space, is_at_rest);
    if obstacle.is_none() {
        let refusal = requests::check_cluster(core, resizer, registry, count, &space).await.err();
        obstacle = refusal.map(|error| error.to_string());
    }
    Some(GrowthPlan { shards: count.get(), reason, starts_in_ms, obstacle })
}

/// Checks the conditions that apply only when no operator is watching.
fn find_obstacle(
    registry: &Registry,
    policy: GrowthPolicy,
    space: &Space,
    is_at_rest: bool,
) -> Option<String> {
    let has_one_shard = registry.topology.as_ref().is_some_and(|old| old.shards().len() == 1);
    let cancelled = registry.resize.as_ref().filter(|last| last.phase == ResizePhase::Cancelled);
    let is_recent = |ms| runtime::unix_time_ms().saturating_sub(ms) < PAUSE_AFTER_CANCEL_MS;
    let obstacles = [
        (
            has_one_shard && !policy.from_one_shard,
            "leaving one shard changes the meaning of revisions, and needs `--from-one-shard`",
        ),
        (
            cancelled.and_then(|last| last.ended_ms).is_some_and(is_recent),
            "a resize was cancelled in the last 24 hours",
        ),
        (!registry.past.is_empty(), "the shards from before the last resize still exist"),
        (!is_at_rest, "replicas are being placed"),
    ];
    let of_node = |node| {
        let Some(disk) = space.0.get(node) else {
            return Some(format!("node {node} does not respond"));
        };
        (disk.room_bytes? < disk.used_bytes)
            .then(|| format!("the disk of node {node} is above half of `disk_refuse_percent`"))
    };
    let general = obstacles.into_iter().find_map(|(applies, text)| applies.then_some(text));
    general.map(str::to_owned).or_else(|| registry.nodes.keys().find_map(of_node))
}

pub(crate) async fn set_policy(
    core: &Core,
    _: Caller,
    SetGrowth { policy }: SetGrowth,
) -> Result<(), RequestError> {
    if let Some(policy) = policy {
        ShardCount::new(policy.shards_max)
            .map_err(|error| RequestError::invalid(format!("shards_max: {error}")))?;
        if policy.shard_bytes_max < MIB {
            return Err(RequestError::invalid("shard_bytes_max: must be at least 1 MiB"));
        }
    }
    core.require_meta_leader()?;
    let decide = |known: &Registry| {
        let change = (known.growth != policy).then(|| registry::set_growth(policy));
        Ok::<_, RequestError>(change.into_iter().collect())
    };
    registry::change(&core.meta(), decide).await?;
    core.registry.changed.notify_one();
    Ok(())
}

pub(crate) async fn status(
    core: &Core,
    resizer: &Resizer,
    _: Caller,
    _: GetGrowth,
) -> Result<Option<GrowthStatus>, RequestError> {
    core.require_meta_leader()?;
    let registry = core.registry_for_reports().await;
    let Some(policy) = registry.growth else { return Ok(None) };
    Ok(Some(GrowthStatus { policy, plan: plan(core, resizer, &registry, policy).await }))
}

#[cfg(all(test, not(madsim)))]
mod tests {
    #![allow(clippy::unwrap_used)]
    use aspen_sharding::Topology;

    use super::*;
    use crate::cluster::resize::requests::tests::registry;
    use crate::cluster::resize::space::tests::space;

    #[test]
    fn growth_waits_for_every_node_for_room_for_placement_and_for_the_opt_in() {
        let (mut registry, mut policy) = (registry(), GrowthPolicy::up_to(8));
        let silent = find_obstacle(&registry, policy, &space(9_000), true);
        assert_eq!(silent.unwrap(), "node 1 does not respond");
        registry.nodes.retain(|node, _| node.get() == 2);
        let obstacle =
            |room_mib, is_at_rest| find_obstacle(&registry, policy, &space(room_mib), is_at_rest);
        assert_eq!(obstacle(9_000, true), None);
        assert!(obstacle(1_999, true).unwrap().contains("disk of node 2"));
        assert!(obstacle(9_000, false).unwrap().contains("being placed"));

        let one = Topology::founding(ShardCount::ONE, &registry.voters()).unwrap();
        registry.topology = Some(one.into());
        for from_one_shard in [false, true] {
            policy.from_one_shard = from_one_shard;
            let obstacle = find_obstacle(&registry, policy, &space(9_000), true);
            assert_eq!(obstacle.is_none(), from_one_shard);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn another_plan_gets_a_new_notice() {
        let (notice, policy) = (Notice::default(), GrowthPolicy::up_to(16));
        assert_eq!(notice.remaining_ms(policy, 8, ""), policy.notice_ms);
        runtime::sleep(Duration::from_millis(policy.notice_ms)).await;
        assert_eq!(notice.remaining_ms(policy, 8, ""), 0);
        assert_eq!(notice.remaining_ms(policy, 10, ""), policy.notice_ms);
    }
}
