//! Opening and closing of replicas, as the topology places them on this node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use aspen_core::GroupId;
use aspen_core::runtime::{self, Instant};
use aspen_sharding::ShardPlacement;

use super::idle_period::IdlePeriod;
use crate::base::core::Core;
use crate::base::group_source::open_group;
use crate::base::peers::remote::members_of;
use crate::base::registry::etcd::GatewayRecord;
use crate::base::registry::{GroupEra, Registry};
use crate::cluster::etcd_keyspace;
use crate::disk::data_dir::sibling_count;
use crate::replicas::Replicas;

/// How often to compare.
const COMPARE_EVERY: Duration = Duration::from_millis(100);

/// How often to compare while the replicas here are those of the topology.
const COMPARE_WHEN_IDLE: Duration = Duration::from_secs(1);

/// How long a group that could not be opened waits for the next try.
const OPEN_AGAIN_AFTER: Duration = Duration::from_secs(3);

/// How often to ask whether a replica here that the topology does not name has left its group.
const ASK_EVERY: Duration = Duration::from_secs(2);

/// Compares, opens and closes until it is dropped.
pub(crate) async fn host(
    core: Arc<Core>,
    replicas: Arc<Replicas>,
    gateway: Arc<OnceLock<GatewayRecord>>,
) {
    let mut later: BTreeMap<GroupId, Instant> = BTreeMap::new();
    let mut unconfirmed = BTreeSet::new();
    let mut idle = IdlePeriod::default();
    loop {
        later.retain(|_, until| *until > runtime::now());
        let registry = core.registry();
        if registry.topology.is_some() && !idle.lasts(&registry) {
            open_placed(&core, &registry, &mut later).await;
            etcd_keyspace::maintain(&core, &registry, gateway.get()).await;
            close_gone(&core, &replicas, &registry, &mut later, &mut unconfirmed).await;
            remove_forgotten(&core, &replicas, &registry).await;
            core.host.groups().iter().for_each(|it| it.keep_history(registry.keeps_history()));
            idle = match later.is_empty() {
                true => IdlePeriod::begin(&registry, COMPARE_WHEN_IDLE),
                false => IdlePeriod::default(),
            };
        }
        runtime::sleep(COMPARE_EVERY).await;
    }
}

fn is_here(core: &Core, group: GroupId) -> bool {
    // In this order: a replica is quarantined before it closes.
    core.host.group(group).is_some() || core.host.quarantine_of(group).is_some()
}

async fn open_placed(core: &Core, registry: &Registry, later: &mut BTreeMap<GroupId, Instant>) {
    let mut missing = placed_here(core, registry);
    missing.retain(|group| !is_here(core, *group) && !later.contains_key(group));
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
        if open(core, group, sibling_count(group, &placed)).await {
            core.counters.proposals.begin(group);
        } else {
            later.insert(group, runtime::now() + OPEN_AGAIN_AFTER);
        }
    }
}

/// Opens a replica, one of `groups` on this node, and returns whether that worked.
async fn open(core: &Core, group: GroupId, groups: usize) -> bool {
    let opened = open_group(&core.host, &*core.source, group, groups).await;
    match &opened {
        Ok(_) => tracing::info!(%group, "a replica is opened"),
        Err(error) => tracing::warn!(%group, %error, "failed to open a replica"),
    }
    opened.is_ok()
}

fn placed_here(core: &Core, registry: &Registry) -> Vec<GroupId> {
    let placed = registry.placements().filter(|it| registry.places_on(it, core.node));
    placed.map(|placement| placement.group).collect()
}

/// Closes replicas that have left their groups. A replica does not learn of that itself; until
/// another member confirms it, the replica may be needed.
///
/// The leader may add the node again between its answer and the close, and then promote it on the
/// strength of its last acknowledgement. So a closed replica is `unconfirmed` until a second
/// answer, and is reopened without one: its group may have no majority until then.
async fn close_gone(
    core: &Core,
    replicas: &Replicas,
    registry: &Registry,
    later: &mut BTreeMap<GroupId, Instant>,
    unconfirmed: &mut BTreeSet<GroupId>,
) {
    unconfirmed.retain(|group| !is_here(core, *group));
    for placement in registry.placements() {
        let group = placement.group;
        let is_open = core.host.group(group).is_some();
        let is_surplus =
            !registry.places_on(placement, core.node) && (is_open || unconfirmed.contains(&group));
        if !is_surplus || later.contains_key(&group) {
            continue;
        }
        later.insert(group, runtime::now() + ASK_EVERY);
        if is_open {
            if !has_left(core, placement).await {
                continue;
            }
            if runtime::buggify("replica-closes-late") {
                runtime::sleep(Duration::from_millis(1_000 + runtime::random_u64() % 2_000)).await;
            }
            tracing::info!(%group, "a replica has left this node and is closed");
            replicas.close(core, group).await;
            core.source.close(group).await;
            unconfirmed.insert(group);
        }
        if runtime::planted("closed-replica-stays-closed") || has_left(core, placement).await {
            unconfirmed.remove(&group);
        } else {
            open(core, group, placed_here(core, registry).len()).await;
        }
    }
}

async fn has_left(core: &Core, placement: &ShardPlacement) -> bool {
    members_of(core, placement).await.is_some_and(|members| !members.contains(&core.node))
}

/// Removes the replicas of earlier shards that nobody reads any more, and of new ones that never
/// took over.
async fn remove_forgotten(core: &Core, replicas: &Replicas, registry: &Registry) {
    for group in core.host.groups() {
        let id = group.id();
        if registry.era_of(id) == GroupEra::Forgotten {
            tracing::info!(group = %id, "an earlier shard is removed");
            replicas.close(core, id).await;
            core.source.remove(id).await;
        }
    }
}
