//! The comparison of the old shards' replicas before a resize copies from one of them.
//!
//! A write that a disk has lost would reach every new replica, where no comparison could find it.

use std::collections::BTreeSet;
use std::time::Duration;

use aspen_core::pacing::Rate;
use aspen_core::request::integrity::{Pace, Verdict, Verification};
use aspen_core::{GroupId, NodeId, runtime};
use aspen_sharding::SHARDS_ASKED_MAX;
use futures_util::stream::{self, StreamExt};

use super::coordinator::{Coordinator, Interrupted, LOOK_EVERY, newest_revisions};
use crate::base::core::Core;
use crate::base::registry::{Registry, ResizeRecord};
use crate::replicas::integrity::request_comparison;

/// A comparison at full speed cannot slow down again, so a short lull must not start one.
const IDLE_AFTER: Duration = Duration::from_secs(5);

/// Returns whether replicas can be compared, which those in memory cannot.
pub(super) fn can_compare(core: &Core) -> bool {
    core.meta().state().integrity().has_digest()
}

/// Compares the old shards, and then records the revisions to copy unless an earlier attempt
/// has. Returns the nodes that were down.
pub(super) async fn choose_revisions(
    coordinator: &Coordinator<'_>,
) -> Result<BTreeSet<NodeId>, Interrupted> {
    let (registry, resize) = coordinator.registry().await?;
    if resize.is_copied() {
        return Ok(BTreeSet::new());
    }
    let uncompared = compare_sources(coordinator, &registry, &resize).await?;
    if resize.after.is_empty() {
        let after = newest_revisions(&coordinator.store_of(&registry.topology)?).await?;
        coordinator.start_copy_at(&after).await?;
    }
    Ok(uncompared)
}

/// Succeeds if the replicas of each old shard agree, except for those on nodes that are down.
/// Returns those nodes.
async fn compare_sources(
    coordinator: &Coordinator<'_>,
    registry: &Registry,
    resize: &ResizeRecord,
) -> Result<BTreeSet<NodeId>, Interrupted> {
    if !can_compare(coordinator.core) {
        return Ok(BTreeSet::new());
    }
    if coordinator.core.meta().is_disputed() {
        return Err(disputed(GroupId::META));
    }
    let compare = |pace| compare_shards(coordinator, registry, pace);
    let comparing = async {
        if coordinator.throttle.bytes_per_s().is_some() {
            tokio::select! {
                biased;
                verdicts = compare(Pace::Background) => return Ok(verdicts),
                () = pacing_ends(coordinator) => {}
            }
        }
        Ok(compare(Pace::Full).await)
    };
    let verdicts = coordinator.unless_paused(comparing).await?;
    judge(verdicts, !resize.after.is_empty(), |node| coordinator.answers(node))
}

async fn compare_shards(
    coordinator: &Coordinator<'_>,
    registry: &Registry,
    pace: Pace,
) -> Vec<(GroupId, Option<Verification>)> {
    let shards = registry.topology.iter().flat_map(|topology| topology.shards());
    let comparisons: Vec<_> = shards
        .map(|shard| async move {
            (shard.group, request_comparison(coordinator.client, shard.group, pace).await)
        })
        .collect();
    stream::iter(comparisons).buffered(SHARDS_ASKED_MAX).collect().await
}

/// Waits until an operator lifts the limit, or the clients have gone.
async fn pacing_ends(coordinator: &Coordinator<'_>) {
    let (throttle, mut limited) = (&coordinator.throttle, runtime::now());
    while throttle.rate() != Rate::Unlimited && runtime::elapsed(limited) < IDLE_AFTER {
        runtime::sleep(LOOK_EVERY).await;
        coordinator.follow_rate();
        if throttle.bytes_per_s().is_some() {
            limited = runtime::now();
        }
    }
}

/// Waits until a node that was not compared is back, and so could become the source of the copy.
pub(super) async fn uncompared_node_returns(
    coordinator: &Coordinator<'_>,
    nodes: &BTreeSet<NodeId>,
) -> Interrupted {
    loop {
        if let Some(node) = nodes.iter().find(|node| coordinator.answers(**node)) {
            return Interrupted::NeedsNewGroups(format!("node {node} was not compared"));
        }
        runtime::sleep(LOOK_EVERY).await;
    }
}

fn disputed(group: GroupId) -> Interrupted {
    Interrupted::Impossible(format!("{group} is disputed; run `aspen doctor`"))
}

/// `has_started` says whether an earlier attempt may have copied keys.
fn judge(
    verifications: Vec<(GroupId, Option<Verification>)>,
    has_started: bool,
    is_online: impl Fn(NodeId) -> bool,
) -> Result<BTreeSet<NodeId>, Interrupted> {
    let (mut absent, mut verdicts) = (BTreeSet::new(), Vec::new());
    for (group, verification) in verifications {
        verdicts.extend(verification.is_none().then_some((Verdict::NotCompared, group)));
        for check in verification.into_iter().flat_map(|it| it.replicas) {
            match check.verdict {
                Verdict::NotCompared if !is_online(check.node) => drop(absent.insert(check.node)),
                verdict => verdicts.push((verdict, group)),
            }
        }
    }
    let damaged = |group| format!("a replica of {group} must be rebuilt first");
    match verdicts.into_iter().max() {
        None | Some((Verdict::Agrees, _)) => Ok(absent),
        Some((Verdict::Disputed, group)) => Err(disputed(group)),
        Some((Verdict::NotCompared, group)) => {
            Err(Interrupted::Failed(format!("a replica of {group} could not be compared")))
        }
        Some((_, group)) if has_started => Err(Interrupted::NeedsNewGroups(damaged(group))),
        Some((_, group)) => Err(Interrupted::Failed(damaged(group))),
    }
}

#[cfg(test)]
mod tests {
    use aspen_core::request::integrity::ReplicaCheck;
    use aspen_core::request::integrity::Verdict::{
        Agrees, Damaged, Differs, Disputed, NotCompared,
    };

    use super::*;

    /// Judges a shard whose replica on node 1 agrees, and whose other replica has `verdict`.
    fn outcome(verdict: Verdict, has_started: bool, is_online: bool) -> Result<usize, Interrupted> {
        let check = |(node, verdict)| ReplicaCheck {
            node: NodeId::new(node),
            verdict,
            detail: String::new(),
        };
        let replicas = [(1, Agrees), (2, verdict)].map(check).to_vec();
        let verifications = vec![(GroupId::META, Some(Verification { index: None, replicas }))];
        judge(verifications, has_started, |_| is_online).map(|absent| absent.len())
    }

    #[test]
    fn the_copy_starts_only_if_every_possible_source_agrees() {
        assert!(matches!(outcome(Agrees, false, true), Ok(0)));
        assert!(matches!(outcome(NotCompared, false, false), Ok(1)));
        for verdict in [NotCompared, Damaged, Differs] {
            assert!(matches!(outcome(verdict, false, true), Err(Interrupted::Failed(_))));
        }
        for verdict in [Damaged, Differs] {
            assert!(matches!(outcome(verdict, true, true), Err(Interrupted::NeedsNewGroups(_))));
        }
        assert!(matches!(outcome(Disputed, false, true), Err(Interrupted::Impossible(_))));
        let failed = judge(vec![(GroupId::META, None)], false, |_| false);
        assert!(matches!(failed, Err(Interrupted::Failed(_))));
    }
}
