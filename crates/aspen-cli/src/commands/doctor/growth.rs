//! Checks of the number of shards.

use super::finding::Finding;
use super::finding::Severity::{Note, Warning};
use crate::cluster_sample::ClusterSample;
use crate::commands::shard::auto::announcement;

/// With more shards per node, few writes share a log entry.
const SHARDS_PER_NODE_MAX: usize = 8;

/// Shards of this mean size are needed, however many there are.
const NEEDED_SHARD_BYTES: u64 = 4 << 30;

pub(super) fn examine(sample: &ClusterSample) -> Option<Finding> {
    planned(sample).or_else(|| advised(sample)).or_else(|| too_many(sample))
}

fn planned(sample: &ClusterSample) -> Option<Finding> {
    let plan = sample.auto_growth.as_ref()?.plan.as_ref()?;
    let action = "`aspen shard auto --off` prevents it, and `aspen shard resize` starts it by hand";
    Some(Note.of("automatic_growth", announcement(plan), action))
}

fn advised(sample: &ClusterSample) -> Option<Finding> {
    let action = "a resize runs online, and needs up to 2.5 times the disk space";
    Some(Note.of("growth", sample.growth()?, action))
}

fn too_many(sample: &ClusterSample) -> Option<Finding> {
    let (shards, nodes) = (&sample.status.shards.as_ref()?.shards, sample.status.nodes.len());
    let size = |group| Some(sample.loads().find(|load| load.group == group)?.state_bytes);
    let bytes = shards.iter().map(|shard| size(shard.group)).sum::<Option<u64>>()?;
    let chosen = sample.auto_growth.as_ref().map(|growth| growth.policy.shard_bytes_max / 4);
    let needed = (bytes / chosen.unwrap_or(NEEDED_SHARD_BYTES).max(1)) as usize;
    let (count, enough) = (shards.len(), (needed / 2).max(2 * nodes));
    let problem =
        format!("there are far more shards ({count}) than nodes ({nodes}), which slows writes");
    let action = format!("add nodes, or run `aspen shard resize {enough}`");
    (count > needed.max(SHARDS_PER_NODE_MAX * nodes))
        .then(|| Warning.of("many_shards", problem, action))
}
