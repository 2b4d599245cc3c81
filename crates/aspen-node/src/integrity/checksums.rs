//! Checksums for new states, and the migration of those from before the upgrade was finished.

use std::sync::Arc;
use std::time::Duration;

use aspen_client::Client;
use aspen_core::capability::Capability;
use aspen_core::request::integrity::{NodeIntegrity, Pace, Verdict};
use aspen_core::{ClusterController, GroupMetrics, NodeId, runtime};
use aspen_raft::Group;

use super::verification::request_comparison;
use super::{collect, needs_checksums};
use crate::core::Core;
use crate::registry::Registry;

/// How often a new node checks whether it has joined.
const JOIN_CHECK_EVERY: Duration = Duration::from_millis(100);

/// How often to look for a replica whose turn it is.
const CHECK_EVERY: Duration = Duration::from_secs(3);

/// The pause after a failure, because every attempt reads the whole group.
const RETRY_AFTER: Duration = Duration::from_secs(600);

/// The pause while the disk has no room for a copy, which is cheap to check.
const ROOM_RETRY_AFTER: Duration = Duration::from_secs(15);

/// Gives checksums to states that are created from now on, if older versions are shut out already.
/// Returns whether they are.
pub(crate) async fn enable_for_new_states(core: &Core, registry: &Registry) -> bool {
    let is_enabled = registry.enabled.contains(Capability::INTEGRITY)
        && core.upgrade.save(&registry.enabled).await;
    if is_enabled {
        core.source.enable_checksums();
    }
    is_enabled
}

/// Adds checksums to this node's replicas, one at a time, until it is dropped.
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
    let (registry, mut groups) = (core.registry(), core.host.groups());
    groups.retain(|group| needs_checksums(&registry, group));
    if !enable_for_new_states(core, &registry).await || groups.is_empty() {
        return CHECK_EVERY;
    }
    let others = registry.nodes.keys().copied().filter(|node| *node != core.node);
    let (nodes, mut pause) = (collect(core, others.collect()).await, CHECK_EVERY);
    for replica in groups.iter().filter(|it| is_next(core.node, &it.metrics(), &nodes)) {
        let group = replica.id();
        let (migrated, retry_after) = match require_room(core, replica).await {
            Ok(()) => (migrate_group(core, client, replica).await, RETRY_AFTER),
            Err(error) => (Err(error), ROOM_RETRY_AFTER),
        };
        match migrated {
            Ok(true) => tracing::info!(%group, "added checksums to a replica"),
            Ok(false) => {}
            Err(error) => {
                tracing::warn!(%group, error, "cannot add checksums to a replica yet");
                pause = pause.max(retry_after);
            }
        }
    }
    pause
}

/// A new node creates this state before it knows what the cluster has enabled. Its data has only
/// just arrived, so there is nothing to compare first.
async fn migrate_new_meta(core: &Core) {
    while !core.registry().nodes.contains_key(&core.node) {
        runtime::sleep(JOIN_CHECK_EVERY).await;
    }
    if enable_for_new_states(core, &core.registry()).await
        && let Err(error) = core.meta().state().add_checksums().await
    {
        tracing::warn!(%error, "cannot add checksums to the meta group's replica yet");
    }
}

/// Returns whether all members of a group are well, and `own` is the first without checksums.
fn is_next(own: NodeId, group: &GroupMetrics, nodes: &[NodeIntegrity]) -> bool {
    let members = || group.voters.iter().chain(&group.learners);
    let status = |member: &NodeId| nodes.iter().find(|status| status.node == *member);
    let is_well = |status: &NodeIntegrity| {
        status.quarantined.iter().all(|it| it.group != group.group)
            && !status.disputed.contains(&group.group)
    };
    let is_waiting = |member: &&NodeId| {
        status(member).is_some_and(|it| it.without_checksums.contains(&group.group))
    };
    members().all(|member| status(member).is_some_and(is_well))
        && members().filter(is_waiting).min() == Some(&own)
}

/// Returns `false` if the replicas could not be compared, or another one differed.
async fn migrate_group(core: &Core, client: &Client, group: &Group) -> Result<bool, String> {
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
    group.state().add_checksums().await.map(|()| true).map_err(|error| error.to_string())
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
