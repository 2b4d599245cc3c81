//! The comparison of the old shards' replicas before a resize copies from one of them.
//!
//! A write that a disk has lost would reach every new replica, where no comparison could find it.

use aspen_core::capability::Capability;
use aspen_core::request::integrity::{Pace, Verdict};
use aspen_sharding::SHARDS_ASKED_MAX;
use futures_util::stream::{self, StreamExt};

use super::ResizeRecord;
use super::coordinator::{Coordinator, Interrupted};
use crate::integrity::request_comparison;
use crate::registry::Registry;

/// Restarts the resize if a replica differs, which quarantines it, and cancels the resize if a
/// shard is disputed. A replica that cannot be compared does not hold it up.
pub(super) async fn compare_sources(
    coordinator: &Coordinator<'_>,
    registry: &Registry,
    resize: &ResizeRecord,
) -> Result<(), Interrupted> {
    if !registry.enabled.contains(Capability::INTEGRITY) {
        return Ok(());
    }
    let pace = if resize.mb_per_s_max.is_some() { Pace::Background } else { Pace::Full };
    let shards = registry.topology.iter().flat_map(|topology| topology.shards());
    let comparisons: Vec<_> = shards
        .map(|shard| async move {
            (shard.group, request_comparison(coordinator.client, shard.group, pace).await)
        })
        .collect();
    let verdicts = stream::iter(comparisons).buffered(SHARDS_ASKED_MAX).collect::<Vec<_>>();
    let verdicts = coordinator.unless_paused(async { Ok(verdicts.await) }).await?;
    match verdicts.into_iter().max_by_key(|(_, verdict)| *verdict) {
        Some((group, Some(Verdict::Disputed))) => {
            Err(Interrupted::Impossible(format!("{group} is disputed; run `aspen doctor`")))
        }
        // The revision at which the copy starts may have come from that replica.
        Some((group, Some(Verdict::Differs))) => {
            Err(Interrupted::NeedsNewGroups(format!("a replica of {group} differed")))
        }
        _ => Ok(()),
    }
}
