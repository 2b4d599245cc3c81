//! Health checks of the groups that a resize is filling.

use std::collections::BTreeMap;
use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_core::{GroupId, GroupMetrics};
use aspen_sharding::ShardPlacement;

use super::coordinator::{Coordinator, Interrupted, LOOK_EVERY};
use crate::base::registry::Registry;
use crate::cluster::placement::{leaders, replication};

const CHECK_EVERY: Duration = Duration::from_secs(1);

/// How long a new group may have no leader although all of its remaining nodes answer. By then it
/// has lost its majority for good.
const LEADERLESS_MAX: Duration = Duration::from_secs(20);

/// How long a resize may wait without progress, beyond the time after which placement replaces a
/// node, before it is cancelled. History is not compacted meanwhile.
const NO_PROGRESS_MAX: Duration = Duration::from_secs(10 * 60);

/// Returns when the resize cannot continue with these groups.
pub(super) async fn supervise(coordinator: &Coordinator<'_>) -> Interrupted {
    let (core, resizer) = (coordinator.core, coordinator.resizer);
    let mut last_led = BTreeMap::<GroupId, Instant>::new();
    let (mut keys, mut progressed) = (0, runtime::now());
    loop {
        runtime::sleep(CHECK_EVERY).await;
        // The work itself notices that it is superseded, or has finished.
        let Ok((registry, resize)) = coordinator.registry().await else { continue };
        let (leaders, now) = (leaders(core).await, runtime::now());
        for ShardPlacement { shard, group, replicas, .. } in next_shards(&registry) {
            let led = last_led.entry(*group).or_insert(now);
            let mut members = replicas.iter().filter(|node| registry.nodes.contains_key(node));
            let may_return = members.any(|node| !coordinator.answers(*node));
            let grace =
                if may_return { resizer.placement.settings.replace_after } else { Duration::ZERO };
            if leaders.contains_key(group) {
                *led = now;
            } else if now.saturating_duration_since(*led) > LEADERLESS_MAX.saturating_add(grace) {
                return Interrupted::NeedsNewGroups(format!("new shard {shard} lost its majority"));
            }
        }
        let status = resizer.progress.status(&resize);
        let has_copied = std::mem::replace(&mut keys, status.keys) != status.keys;
        let limit = NO_PROGRESS_MAX.saturating_add(resizer.placement.settings.replace_after);
        match status.problem.filter(|_| !resize.is_paused && !has_copied) {
            None => progressed = now,
            Some(problem) if now.saturating_duration_since(progressed) > limit => {
                let minutes = limit.as_secs() / 60;
                return Interrupted::Impossible(format!("stuck for {minutes} minutes: {problem}"));
            }
            Some(_) => {}
        }
    }
}

/// Waits until every new group has its full set of voters.
pub(super) async fn wait_for_voters(coordinator: &Coordinator<'_>) -> Result<(), Interrupted> {
    let began = runtime::now();
    loop {
        let leaders = leaders(coordinator.core).await;
        let (registry, _) = coordinator.registry().await?;
        let is_short =
            |it: &&ShardPlacement| !has_all_voters(&registry, it, leaders.get(&it.group));
        let Some(ShardPlacement { shard, .. }) = next_shards(&registry).find(is_short) else {
            coordinator.resizer.progress.set_problem(None);
            return Ok(());
        };
        let wanted = replicas_wanted(&registry);
        let problem = format!("new shard {shard} does not have its {wanted} replicas yet");
        // The copy makes progress under writes, so the supervisor does not see this wait.
        let limit =
            NO_PROGRESS_MAX.saturating_add(coordinator.resizer.placement.settings.replace_after);
        if runtime::now().saturating_duration_since(began) > limit {
            return Err(Interrupted::Impossible(format!("{problem}; start or add nodes")));
        }
        coordinator.resizer.progress.set_problem(Some(problem));
        runtime::sleep(LOOK_EVERY).await;
    }
}

/// Returns how many replicas each new shard needs before it takes over.
pub(super) fn replicas_wanted(registry: &Registry) -> usize {
    replication(registry).get().min(registry.nodes.len())
}

fn has_all_voters(
    registry: &Registry,
    placement: &ShardPlacement,
    leader: Option<&GroupMetrics>,
) -> bool {
    let desired = registry.desired_members(placement.group);
    desired.members.len() >= replicas_wanted(registry)
        && leader.is_some_and(|it| desired.is_met(it))
}

fn next_shards(registry: &Registry) -> impl Iterator<Item = &ShardPlacement> {
    registry.next_topology.iter().flat_map(|next| next.shards())
}
