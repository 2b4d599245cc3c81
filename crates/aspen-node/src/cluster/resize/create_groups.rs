//! Creation of the new groups of a resize.

use std::collections::BTreeMap;
use std::time::Duration;

use aspen_core::{
    ClientRequest, ClusterController, ControlRequest, GroupId, GroupMetrics, NodeId, runtime,
};
use aspen_sharding::{ShardPlacement, Topology};
use futures_util::future::join_all;

use super::coordinator::{Coordinator, Interrupted, LOOK_EVERY, no_topology};
use super::requests::find_stall;
use crate::base::core::Core;
use crate::base::peers::remote::ask;
use crate::base::registry::Registry;
use crate::cluster::placement::leaders;

/// How long no further group may become complete before nodes that do not answer are replaced.
const REPLACE_AFTER: Duration = Duration::from_secs(10);

/// The same before the resize is cancelled, if all nodes answer.
const CANCEL_AFTER: Duration = Duration::from_secs(40);

/// Founds the new groups, and waits until they have their members.
pub(super) async fn found_all(coordinator: &Coordinator<'_>) -> Result<(), Interrupted> {
    let (mut fewest, mut progressed) = (usize::MAX, runtime::now());
    loop {
        let (registry, _) = coordinator.registry().await?;
        let next = registry.next_topology.as_ref().ok_or_else(no_topology)?;
        let nodes = || next.shards().iter().flat_map(|it| &it.replicas);
        if let Some(node) = nodes().find(|node| !registry.nodes.contains_key(node)) {
            return Err(Interrupted::NeedsNewGroups(format!("node {node} was removed")));
        }
        let incomplete = found(coordinator.core, &registry, next).await;
        if incomplete == 0 {
            return Ok(());
        }
        if incomplete < fewest {
            (fewest, progressed) = (incomplete, runtime::now());
        }
        let waited = runtime::now().saturating_duration_since(progressed);
        if waited > REPLACE_AFTER {
            let mut problem = format!("{incomplete} new groups lack members or a leader");
            if let Some(stall) = find_stall(coordinator.core, &coordinator.resizer.health).await {
                problem = format!("{problem}, because of {stall}");
            }
            if nodes().any(|node| !coordinator.answers(*node)) {
                return Err(Interrupted::NeedsNewGroups(problem));
            }
            if waited > CANCEL_AFTER {
                return Err(Interrupted::Impossible(format!(
                    "{problem}; check the nodes' logs, disk space and limit of open files"
                )));
            }
            coordinator.resizer.progress.set_problem(Some(problem));
        }
        runtime::sleep(LOOK_EVERY).await;
    }
}

/// Makes the first node of each group that has no leader its first member; each group's leader adds
/// the others. Answers how many groups do not have their members yet.
///
/// Only while the next topology does not change: then it is always the same node, and no group is
/// founded twice.
async fn found(core: &Core, registry: &Registry, next: &Topology) -> usize {
    let leaders = leaders(core).await;
    let missing = next.shards().iter().filter(|placed| !leaders.contains_key(&placed.group));
    join_all(missing.map(|placement| found_group(core, registry, placement))).await;
    let lacks_members = |placed: &&ShardPlacement| !is_complete(core, registry, placed, &leaders);
    next.shards().iter().filter(lacks_members).count()
}

async fn found_group(core: &Core, registry: &Registry, placement: &ShardPlacement) {
    let (group, founder) = (placement.group, placement.replicas[0]);
    let Some(record) = registry.nodes.get(&founder).cloned() else { return };
    let members = vec![record];
    let founded = match founder == core.node {
        true => core.host.init(group, members).await.map_err(|error| error.to_string()),
        false => {
            let request = ClientRequest::Control(ControlRequest::Init { group, members });
            let answer = ask(core, founder, request).await;
            answer.map(|_| ()).ok_or_else(|| "no answer".to_owned())
        }
    };
    if let Err(error) = founded {
        tracing::debug!(%group, %founder, error, "a group has not been created yet");
    }
}

/// Whether a group has a leader and every member that answers, which must be most of them. The
/// others follow when they answer again.
fn is_complete(
    core: &Core,
    registry: &Registry,
    placement: &ShardPlacement,
    leaders: &BTreeMap<GroupId, GroupMetrics>,
) -> bool {
    let Some(metrics) = leaders.get(&placement.group) else { return false };
    let wanted = registry.desired_members(placement.group).voters;
    let votes = |node: &&NodeId| metrics.voters.contains(node);
    let answers = |node: NodeId| node == core.node || core.links.peer_online(node);
    wanted.iter().all(|node| votes(&node) || !answers(*node))
        && 2 * wanted.iter().filter(votes).count() > wanted.len()
}
