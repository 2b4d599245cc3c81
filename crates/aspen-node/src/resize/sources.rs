//! The comparison of the old shards' replicas before a resize copies from one of them.
//!
//! A write that a disk has lost would reach every new replica, where no comparison could find it.

use aspen_core::GroupId;
use aspen_core::capability::Capability;
use aspen_core::request::integrity::{Pace, Verdict};
use aspen_sharding::SHARDS_ASKED_MAX;
use futures_util::stream::{self, StreamExt};

use super::ResizeRecord;
use super::coordinator::{Coordinator, Interrupted};
use crate::core::Core;
use crate::integrity::request_comparison;
use crate::registry::Registry;

/// Returns whether replicas can be compared: the upgrade is finished, and they are stored in files.
pub(super) fn can_compare(core: &Core, registry: &Registry) -> bool {
    registry.enabled.contains(Capability::INTEGRITY) && core.meta().state().checksums().is_some()
}

/// Succeeds only if all replicas of all old shards agree, because any of them may become the
/// source of the copy.
pub(super) async fn compare_sources(
    coordinator: &Coordinator<'_>,
    registry: &Registry,
    resize: &ResizeRecord,
) -> Result<(), Interrupted> {
    if coordinator.core.meta().is_disputed() {
        return judge(vec![(GroupId::META, Some(Verdict::Disputed))]);
    }
    let pace = if resize.mb_per_s_max.is_some() { Pace::Background } else { Pace::Full };
    let shards = registry.topology.iter().flat_map(|topology| topology.shards());
    let comparisons: Vec<_> = shards
        .map(|shard| async move {
            (shard.group, request_comparison(coordinator.client, shard.group, pace).await)
        })
        .collect();
    let verdicts = stream::iter(comparisons).buffered(SHARDS_ASKED_MAX).collect::<Vec<_>>();
    judge(coordinator.unless_paused(async { Ok(verdicts.await) }).await?)
}

fn judge(verdicts: Vec<(GroupId, Option<Verdict>)>) -> Result<(), Interrupted> {
    let verdicts =
        verdicts.into_iter().map(|(group, it)| (it.unwrap_or(Verdict::NotCompared), group));
    match verdicts.max() {
        None | Some((Verdict::Agrees, _)) => Ok(()),
        Some((Verdict::Disputed, group)) => {
            Err(Interrupted::Impossible(format!("{group} is disputed; run `aspen doctor`")))
        }
        Some((Verdict::NotCompared, group)) => {
            Err(Interrupted::Failed(format!("a replica of {group} could not be compared")))
        }
        Some((_, group)) => {
            Err(Interrupted::Failed(format!("a replica of {group} must be rebuilt first")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_agreement_of_every_replica_lets_the_copy_start() {
        let beside_sound =
            |verdict| judge(vec![(GroupId::META, Some(Verdict::Agrees)), (GroupId::META, verdict)]);
        assert!(beside_sound(Some(Verdict::Agrees)).is_ok());
        let doubtful = [Verdict::NotCompared, Verdict::Damaged, Verdict::Differs];
        for verdict in doubtful.map(Some).into_iter().chain([None]) {
            assert!(matches!(beside_sound(verdict), Err(Interrupted::Failed(_))), "{verdict:?}");
        }
        assert!(matches!(beside_sound(Some(Verdict::Disputed)), Err(Interrupted::Impossible(_))));
    }
}
