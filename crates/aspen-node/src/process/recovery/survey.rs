//! Survey of a stopped node: its registry, and what it holds of each group.

use std::collections::{BTreeMap, BTreeSet};

use aspen_core::{ClusterId, GroupId, NodeId, NodeRecord, Transaction, runtime};
use aspen_raft::{ClosedReplica, ReplicaStatus};
use aspen_storage::state::{StoredPosition, check_state, stored_position};
use aspen_storage::{RedbLogStore, StateError};
use futures_util::future::FutureExt;

use super::check::held_groups;
use super::generations::{Generations, catch_up_with_switch};
use super::new_registry::{new_topology, registry_change};
use super::state_copy::with_copy;
use super::{GroupReport, RecoveryError, RecoveryReport};
use crate::base::registry::Registry;
use crate::disk::data_dir::{DataDir, Stage};
use crate::process::error::StartError;

/// Everything that a recovery needs to know.
pub(super) struct Survey {
    pub(super) own: NodeRecord,
    pub(super) replicas: BTreeMap<GroupId, ClosedReplica>,
    /// The shards whose state is gone and cannot be rebuilt from the log.
    pub(super) lost: Vec<GroupId>,
    pub(super) change: Transaction,
    pub(super) generations: Generations,
    pub(super) report: RecoveryReport,
}

/// Looks at a stopped node of `cluster`.
pub(super) async fn survey(
    dir: &DataDir,
    log: &RedbLogStore,
    cluster: ClusterId,
) -> Result<Survey, RecoveryError> {
    let node = dir.identity().node;
    let is_lost = |group: &GroupId| {
        *group != GroupId::META
            && log.group(*group).state().purged.is_some()
            && matches!(dir.group_dir(*group).try_exists(), Ok(false))
    };
    let (lost, held): (Vec<_>, Vec<_>) = held_groups(dir, log).into_iter().partition(is_lost);
    for group in held.iter().copied() {
        require_sound(dir, group).await?;
    }
    let mut registry =
        with_copy(dir, log, GroupId::META, |it| Registry::of_state(it).boxed()).await?;
    catch_up_with_switch((dir, log), &mut registry, &held).await?;
    let own = registry.nodes.get(&node).or_else(|| registry.removed.get(&node)).cloned();
    let own = own.ok_or_else(|| RecoveryError::Registry {
        detail: "does not name the node itself yet".to_owned(),
    })?;
    let topology = new_topology(&registry, node)?;
    let of_shards = topology.shards().iter().map(|placement| placement.group);
    let etcd = registry.etcd.topology.as_ref().map(|_| GroupId::ETCD);
    let wanted: BTreeSet<GroupId> =
        of_shards.chain(etcd).chain(held).chain([GroupId::META]).collect();
    let (mut replicas, mut groups, mut is_alone) = (BTreeMap::new(), Vec::new(), true);
    for group in wanted {
        let (replica, stored) = closed_replica(dir, log, group).await?;
        let status = match lost.contains(&group) {
            true => ReplicaStatus::default(),
            false => replica.status().await.map_err(StartError::from)?,
        };
        is_alone &= status.voters == [node].into();
        let was_moved = was_moved(&registry, group, node);
        groups.push(report_on(group, &status, &stored, was_moved));
        replicas.insert(group, replica);
    }
    let is_begun = dir.identity().stage == Stage::Recovering;
    if is_alone && !is_begun {
        return Err(RecoveryError::NotNeeded { node });
    }
    let other_nodes = registry.nodes.keys().copied().filter(|other| *other != node).collect();
    let change = registry_change(&registry, &own, &topology)?;
    let held = groups.iter().filter(|it| it.last_log.is_some()).map(|it| it.group).collect();
    let generations = Generations::find((dir, log), &registry, topology.into(), &held).await?;
    let report = RecoveryReport { node, cluster, is_begun, other_nodes, groups };
    Ok(Survey { own, replicas, lost, change, generations, report })
}

/// Reads every page: after the recovery, no other replica could repair the state.
async fn require_sound(dir: &DataDir, group: GroupId) -> Result<(), StartError> {
    let path = dir.group_dir(group);
    let check = move || {
        let faults = stored_position(&path, group)?.map(|_| check_state(&path)).transpose()?;
        faults.into_iter().flatten().next().map_or(Ok(()), |fault| Err(StateError::Corrupt(fault)))
    };
    runtime::spawn_blocking(check).await?.map_err(|error| StartError::State { group, error })
}

async fn closed_replica(
    dir: &DataDir,
    log: &RedbLogStore,
    group: GroupId,
) -> Result<(ClosedReplica, StoredPosition), StartError> {
    let path = dir.group_dir(group);
    let stored = runtime::spawn_blocking(move || stored_position(&path, group)).await?;
    let stored = stored.map_err(|error| StartError::State { group, error })?.unwrap_or_default();
    Ok((ClosedReplica::new(group, log.group(group), stored.applied.clone()), stored))
}

fn report_on(
    group: GroupId,
    status: &ReplicaStatus,
    stored: &StoredPosition,
    was_moved: bool,
) -> GroupReport {
    let last_write_ms = status.last_write_ms.unwrap_or_default().max(stored.clock_ms);
    // Shards move while they are still empty. Then everything that they hold is elsewhere.
    let has_moved_empty = was_moved && last_write_ms == 0;
    GroupReport {
        group,
        last_log: status.last_log.filter(|_| !has_moved_empty),
        last_write_ms,
        leader: status.leader,
        was_moved,
    }
}

/// Whether a shard is on other nodes only.
fn was_moved(registry: &Registry, group: GroupId, node: NodeId) -> bool {
    let mut placed = registry.placements().filter(|placement| placement.group == group);
    placed.any(|placement| !registry.places_on(placement, node))
}
