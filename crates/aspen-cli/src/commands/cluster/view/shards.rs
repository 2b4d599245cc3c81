//! The shards of a cluster as tables and JSON.

use aspen_core::{
    ClusterStatus, GroupMetrics, NodeId, ResizeStatus, ShardId, ShardMap, ShardStatus,
};
use serde_json::{Value as Json, json};

use super::{group_json, group_row, ids, resize};
use crate::exit::CliError;
use crate::output::Output;

const SHARD_COLUMNS: &[&str] = &["shard", "leader", "voters", "placed on", "revision", "state"];

/// All shards, and the last change of their number.
pub(crate) fn shards(
    status: &ClusterStatus,
    resize: Option<&ResizeStatus>,
    output: &mut Output,
) -> Result<(), CliError> {
    if output.is_json() {
        let resize = resize.map(resize::json);
        return output.json(&json!({"shards": shards_json(status), "resize": resize}));
    }
    table(status, output)?;
    resize.map_or(Ok(()), |resize| resize::under_way(resize, output))
}

/// One shard; returns whether it exists.
pub(crate) fn shard(
    status: &ClusterStatus,
    shard: ShardId,
    output: &mut Output,
) -> Result<bool, CliError> {
    let map = status.shards.as_ref();
    let found = map.and_then(|map| map.shards.iter().find(|found| found.shard == shard));
    let Some(found) = found else { return Ok(false) };
    let group = group(status, found);
    if output.is_json() {
        let mut json = shard_json(found, group);
        json["group_status"] = group.map_or(Json::Null, group_json);
        output.json(&json)?;
        return Ok(true);
    }
    output.table(SHARD_COLUMNS, [row(found, group)])?;
    if let Some(group) = group {
        output.table(super::GROUP_COLUMNS, [group_row(group)])?;
    }
    Ok(true)
}

/// A line for the epoch and one for each shard; nothing when the shards are unknown.
pub(super) fn table(status: &ClusterStatus, output: &mut Output) -> Result<(), CliError> {
    let Some(map) = &status.shards else { return Ok(()) };
    let shards = if map.shards.len() == 1 { "shard" } else { "shards" };
    output.line(format!("{} {shards}, epoch {}", map.shards.len(), map.epoch))?;
    output.table(SHARD_COLUMNS, map.shards.iter().map(|it| row(it, group(status, it))))
}

pub(super) fn shards_json(status: &ClusterStatus) -> Json {
    let list = |map: &ShardMap| {
        let shards: Vec<Json> =
            map.shards.iter().map(|it| shard_json(it, group(status, it))).collect();
        json!({"epoch": map.epoch, "list": shards})
    };
    status.shards.as_ref().map_or(Json::Null, list)
}

fn group<'a>(status: &'a ClusterStatus, shard: &ShardStatus) -> Option<&'a GroupMetrics> {
    let mut groups = status.groups.iter().map(|group| &group.metrics);
    groups.find(|metrics| metrics.group == shard.group)
}

fn state(shard: &ShardStatus) -> &'static str {
    if shard.is_active { "active" } else { "preparing" }
}

fn row(shard: &ShardStatus, group: Option<&GroupMetrics>) -> Vec<String> {
    let leader = group.and_then(|group| group.leader);
    vec![
        shard.shard.to_string(),
        leader.map_or_else(|| "none".to_owned(), |leader| leader.to_string()),
        group.map_or_else(super::unknown, |group| ids(&group.voters)),
        ids(&shard.replicas),
        group.map_or_else(super::unknown, |group| group.revision.to_string()),
        state(shard).to_owned(),
    ]
}

fn shard_json(shard: &ShardStatus, group: Option<&GroupMetrics>) -> Json {
    let raw = |nodes: &[NodeId]| nodes.iter().map(|node| node.get()).collect::<Vec<_>>();
    json!({
        "shard": shard.shard.get(),
        "group": shard.group.to_string(),
        "leader": group.and_then(|group| group.leader).map(NodeId::get),
        "voters": group.map(|group| raw(&group.voters)),
        "replicas": raw(&shard.replicas),
        "revision": group.map(|group| group.revision.get()),
        "state": state(shard),
    })
}
