//! The format of new states, and the migration of those from before the upgrade was finished.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aspen_client::Client;
use aspen_core::capability::{Capabilities, Capability};
use aspen_core::request::RequestError;
use aspen_core::request::integrity::{GetReplicasWithoutRuns, NodeIntegrity, Pace, Verdict};
use aspen_core::{Caller, ClusterController, GroupId, GroupMetrics, NodeId, runtime};
use aspen_raft::Group;
use aspen_storage::state::{Checksums, StateFormat};

use super::collect;
use super::verification::request_comparison;
use crate::core::Core;
use crate::peers::remote;
use crate::registry::Registry;

/// How often a new node checks whether it has joined.
const JOIN_CHECK_EVERY: Duration = Duration::from_millis(100);

/// How often to look for a replica whose turn it is.
const CHECK_EVERY: Duration = Duration::from_secs(3);

/// The pause after a failure, because every attempt reads the whole group.
const RETRY_AFTER: Duration = Duration::from_secs(600);

/// The pause while the disk has no room for a copy, which is cheap to check.
const ROOM_RETRY_AFTER: Duration = Duration::from_secs(15);

/// Each node that has answered, and its replicas that wait to be migrated.
type Waiting = BTreeMap<NodeId, Vec<GroupId>>;

/// Returns the newest format that every version with these capabilities can open.
pub(crate) fn format_for(enabled: &Capabilities) -> StateFormat {
    match (enabled.contains(Capability::INTEGRITY), enabled.contains(Capability::SORTED_RUNS)) {
        (false, _) => StateFormat::Plain,
        (true, false) => StateFormat::Checksummed,
        (true, true) => StateFormat::SortedRuns,
    }
}

/// Gives the cluster's format to states that are created from now on, and returns it, once the data
/// directory shuts older versions out.
pub(crate) async fn enable_for_new_states(core: &Core, registry: &Registry) -> Option<StateFormat> {
    let format = format_for(&registry.enabled);
    let is_enabled = format > StateFormat::Plain && core.upgrade.save(&registry.enabled).await;
    is_enabled.then(|| core.source.enable_format(format))?;
    Some(format)
}

/// Returns this node's replicas in an older format. A retired shard is soon deleted, so it is not
/// migrated.
pub(crate) fn outdated(core: &Core, format: StateFormat) -> Vec<GroupId> {
    let (groups, registry) = (core.host.groups(), core.registry());
    let is_older = |group: &&Arc<Group>| match group.state().format() {
        Some(own) => own < format,
        None => group.state().checksums() == Some(Checksums::Off),
    };
    let older = groups.iter().filter(is_older).map(|group| group.id());
    older.filter(|id| !registry.is_retired(*id)).collect()
}

pub(crate) async fn replicas_without_runs(
    core: &Core,
    _: Caller,
    _: GetReplicasWithoutRuns,
) -> Result<Vec<GroupId>, RequestError> {
    Ok(outdated(core, StateFormat::SortedRuns))
}

/// Migrates this node's replicas, one at a time, until it is dropped.
pub(crate) async fn migrate(core: Arc<Core>, client: Client) {
    if core.integrity.is_new_node {
        migrate_new_meta(&core).await;
    }
    loop {
        let pause = migrate_next(&core, &client).await;
        runtime::sleep(pause).await;
    }
}

/// Migrates the replicas whose turn it is. Returns the pause before the next attempt.
async fn migrate_next(core: &Core, client: &Client) -> Duration {
    let registry = core.registry();
    let Some(format) = enable_for_new_states(core, &registry).await else { return CHECK_EVERY };
    if outdated(core, format).is_empty() {
        return CHECK_EVERY;
    }
    let others = registry.nodes.keys().copied().filter(|node| *node != core.node);
    let (nodes, mut pause) = (collect(core, others.collect()).await, CHECK_EVERY);
    let (groups, waiting) = (core.host.groups(), waiting(core, &nodes, format).await);
    for replica in groups.iter().filter(|it| is_next(core.node, &it.metrics(), &nodes, &waiting)) {
        let group = replica.id();
        let (migrated, retry_after) = match require_room(core, replica).await {
            Ok(()) => (migrate_group(core, client, replica, format).await, RETRY_AFTER),
            Err(error) => (Err(error), ROOM_RETRY_AFTER),
        };
        let obstacle = |error| format!("the state of {group} cannot be migrated yet: {error}");
        *core.integrity.migration_obstacle.lock() = migrated.as_ref().err().map(obstacle);
        match migrated {
            Ok(true) => tracing::info!(%group, ?format, "migrated a replica"),
            Ok(false) => {}
            Err(error) => {
                tracing::warn!(%group, error, "cannot migrate a replica yet");
                pause = pause.max(retry_after);
            }
        }
    }
    pause
}

async fn waiting(core: &Core, nodes: &[NodeIntegrity], format: StateFormat) -> Waiting {
    if format < StateFormat::SortedRuns {
        return nodes.iter().map(|it| (it.node, it.without_checksums.clone())).collect();
    }
    let mut waiting = Waiting::from([(core.node, outdated(core, format))]);
    for node in nodes.iter().map(|it| it.node).filter(|node| *node != core.node) {
        if let Some(Ok(groups)) = remote::request(core, node, &GetReplicasWithoutRuns).await {
            waiting.insert(node, groups);
        }
    }
    waiting
}

/// A new node creates this state before it knows what the cluster has enabled. Its data has only
/// just arrived, so there is nothing to compare first.
async fn migrate_new_meta(core: &Core) {
    while !core.registry().nodes.contains_key(&core.node) {
        runtime::sleep(JOIN_CHECK_EVERY).await;
    }
    if let Some(format) = enable_for_new_states(core, &core.registry()).await
        && let Err(error) = core.meta().state().migrate(format).await
    {
        tracing::warn!(%error, "cannot migrate the meta group's replica yet");
    }
}

/// Returns whether all members of a group are well, and `own` is the first that waits.
fn is_next(own: NodeId, group: &GroupMetrics, nodes: &[NodeIntegrity], waiting: &Waiting) -> bool {
    let members = || group.voters.iter().chain(&group.learners);
    let status = |member: &NodeId| nodes.iter().find(|status| status.node == *member);
    let is_well = |status: &NodeIntegrity| {
        status.quarantined.iter().all(|it| it.group != group.group)
            && !status.disputed.contains(&group.group)
    };
    let is_waiting =
        |member: &&NodeId| waiting.get(member).is_some_and(|it| it.contains(&group.group));
    members().all(|member| status(member).is_some_and(is_well) && waiting.contains_key(member))
        && members().filter(is_waiting).min() == Some(&own)
}

/// Returns `false` if the replicas could not be compared, or another one differed.
async fn migrate_group(
    core: &Core,
    client: &Client,
    group: &Group,
    format: StateFormat,
) -> Result<bool, String> {
    let verification = request_comparison(client, group.id(), Pace::Background).await;
    if verification.is_none_or(|it| it.verdict() != Verdict::Agrees) {
        return Ok(false);
    }
    // The copy holds up flushes, and a leader whose memtable is full would hold up all writes.
    let successor = group.metrics().voters.into_iter().find(|voter| *voter != core.node);
    if let Some(successor) = successor.filter(|_| group.leader() == Some(core.node))
        && let Err(error) = core.host.transfer_leader(group.id(), successor).await
    {
        tracing::debug!(group = %group.id(), %error, "the leader is migrated in place");
    }
    group.state().migrate(format).await.map(|()| true).map_err(|error| error.to_string())
}

/// The copy must leave a tenth of the disk free.
async fn require_room(core: &Core, group: &Group) -> Result<(), String> {
    let (disk, id) = (core.guard.probe(), group.id());
    let measure = move || Ok((disk.usage()?, disk.state_bytes(id)));
    let measured: std::io::Result<_> = runtime::spawn_blocking(measure).await.flatten();
    let (Some(usage), state_bytes) = measured.map_err(|error| error.to_string())? else {
        return Ok(());
    };
    let needed = state_bytes.saturating_add(usage.size_bytes / 10);
    match usage.free_bytes >= needed {
        true => Ok(()),
        false => Err(format!("the disk needs {needed} free bytes and has {}", usage.free_bytes)),
    }
}
