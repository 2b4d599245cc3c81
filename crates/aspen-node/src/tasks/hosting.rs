//! Opening and closing of replicas, as the topology places them on this node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_core::{GroupId, NodeId};

use super::idle_period::IdlePeriod;
use crate::compose::open_group;
use crate::core::Core;
use crate::integrity;
use crate::registry::{GroupEra, Registry};
use crate::remote::members_of;

/// How often to compare.
const COMPARE_EVERY: Duration = Duration::from_millis(100);

/// How often to compare while the replicas here are those of the topology.
const COMPARE_WHEN_IDLE: Duration = Duration::from_secs(1);

/// How long a group that could not be opened waits for the next try.
const OPEN_AGAIN_AFTER: Duration = Duration::from_secs(3);

/// How often to ask whether a replica here that the topology does not name has left its group.
const ASK_EVERY: Duration = Duration::from_secs(2);

/// Compares, opens and closes until it is dropped.
pub(super) async fn host(core: Arc<Core>) {
    let mut later: BTreeMap<GroupId, Instant> = BTreeMap::new();
    let mut idle = IdlePeriod::default();
    loop {
        later.retain(|_, until| *until > runtime::now());
        let registry = core.registry();
        if registry.topology.is_some() && !idle.lasts(&registry) {
            open_placed(&core, &registry, &mut later).await;
            close_gone(&core, &registry, &mut later).await;
            remove_forgotten(&core, &registry).await;
            core.host.groups().iter().for_each(|it| it.keep_history(registry.keeps_history()));
            idle = match later.is_empty() {
                true => IdlePeriod::begin(&registry, COMPARE_WHEN_IDLE),
                false => IdlePeriod::default(),
            };
        }
        runtime::sleep(COMPARE_EVERY).await;
    }
}

async fn open_placed(core: &Core, registry: &Registry, later: &mut BTreeMap<GroupId, Instant>) {
    // In this order: a replica is quarantined before it closes.
    let is_here =
        |group| core.host.group(group).is_some() || core.host.quarantine_of(group).is_some();
    let mut missing = placed_here(core, registry);
    missing.retain(|group| !is_here(*group) && !later.contains_key(group));
    if missing.is_empty() {
        return;
    }
    // After a restart, the local registry may again list groups whose files were deleted. Such a
    // replica would come back without its vote and log.
    let latest = match runtime::planted("stale-registry-opens-replica") {
        true => Ok(core.registry()),
        false => core.latest_registry().await,
    };
    let Ok(latest) = latest else {
        return later.extend(missing.into_iter().map(|it| (it, runtime::now() + COMPARE_EVERY)));
    };
    let placed = placed_here(core, &latest);
    for group in missing.into_iter().filter(|group| placed.contains(group)) {
        integrity::enable_for_new_states(core, &latest).await;
        match open_group(&core.host, &*core.source, group, placed.len()).await {
            Ok(_) => {
                core.proposals.begin(group);
                tracing::info!(%group, "a replica is opened");
            }
            Err(error) => {
                tracing::warn!(%group, %error, "a replica cannot be opened");
                later.insert(group, runtime::now() + OPEN_AGAIN_AFTER);
            }
        }
    }
}

fn placed_here(core: &Core, registry: &Registry) -> Vec<GroupId> {
    let placed = registry.placements().filter(|it| it.replicas.contains(&core.node));
    placed.map(|placement| placement.group).collect()
}

/// Closes replicas that have left their groups. A replica does not learn of that itself; until
/// another member confirms it, the replica may be needed.
async fn close_gone(core: &Core, registry: &Registry, later: &mut BTreeMap<GroupId, Instant>) {
    for placement in registry.placements() {
        let group = placement.group;
        let is_surplus =
            !placement.replicas.contains(&core.node) && core.host.group(group).is_some();
        if !is_surplus || later.contains_key(&group) {
            continue;
        }
        later.insert(group, runtime::now() + ASK_EVERY);
        let has_left = |members: Vec<NodeId>| !members.contains(&core.node);
        if members_of(core, placement).await.is_some_and(has_left) {
            tracing::info!(%group, "a replica has left this node and is closed");
            core.host.close_group(group).await;
            core.source.close(group).await;
        }
    }
}

/// Removes the replicas of earlier shards that nobody reads any more, and of new ones that never
/// took over.
async fn remove_forgotten(core: &Core, registry: &Registry) {
    for group in core.host.groups() {
        let id = group.id();
        if registry.era_of(id) == GroupEra::Forgotten {
            tracing::info!(group = %id, "an earlier shard is removed");
            core.host.close_group(id).await;
            core.source.remove(id).await;
        }
    }
}
