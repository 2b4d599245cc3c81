//! Errors that tell a caller where to find a group, or its leader.

use std::sync::Arc;

use aspen_core::{GroupId, InvalidRequest, NotLeader, ReadError, WriteFailure};
use aspen_raft::Group;

use super::core::Core;

/// Returns this node's replica of a shard, if it is the leader.
pub(crate) fn led_shard(core: &Core, id: GroupId) -> Result<Arc<Group>, ReadError> {
    if id.shard_id().is_none() {
        return Err(InvalidRequest::new("only shards have turns").into());
    }
    let group = core.host.group(id).ok_or_else(|| not_here(core, id))?;
    match group.leader() {
        Some(leader) if leader == core.node => Ok(group),
        leader => Err(ReadError::NotLeader(NotLeader { group: id, leader, address: None })),
    }
}

/// The error that names a node with a group that is not here.
pub(crate) fn not_here(core: &Core, id: GroupId) -> ReadError {
    if let Some(damage) = without_source(core, id) {
        return ReadError::Corrupt(damage);
    }
    core.locate_group(id).map_or(ReadError::NoSuchGroup(id), ReadError::NotLeader)
}

pub(crate) fn not_here_to_write(core: &Core, id: GroupId) -> WriteFailure {
    if let Some(damage) = without_source(core, id) {
        return WriteFailure::Unavailable(damage);
    }
    core.locate_group(id).map_or(WriteFailure::NoSuchGroup(id), WriteFailure::NotLeader)
}

/// Describes the quarantine of a replica that is the only one, or that no other has rebuilt.
fn without_source(core: &Core, group: GroupId) -> Option<String> {
    let quarantine = core.host.quarantine_of(group)?;
    let is_alone =
        core.locate_group(group).map_or(core.directory.all().len() <= 1, |it| it.leader.is_none());
    (is_alone || quarantine.blocked_by.is_some()).then(|| quarantine.to_string())
}
