//! Answers in place of a shard that a resize or a restore has closed.
//!
//! Until it is certain where its keys will be, callers are asked to try again; then they learn that
//! the keys have moved. What a shard has read before it was closed counts.

use aspen_core::{
    Caller, Consistency, Moved, ReadError, Rejection, Reply, WatchPosition, WatchReply, WriteError,
    WriteFailure, runtime,
};
use aspen_raft::Group;

use super::owners::is_past_state;
use crate::base::core::Core;
use crate::base::registry::GroupEra;

/// What callers are told while the keys of a shard move.
const MOVING: &str = "the keys of the shard are moving to other shards; it takes a moment";

/// What readers are told during a restore of the whole store.
const RESTORING: &str = "the store is being restored; if that was interrupted, run it again or \
                         give it up with `aspen restore --give-up`";

/// The error for a read that a group cannot answer any more, or not yet; `None` while it is open.
pub(crate) fn refuse_read(core: &Core, group: &Group) -> Option<ReadError> {
    group.state().resize_number()?;
    let moved = core.registry().moved(group.id());
    Some(moved.map_or_else(|| ReadError::Unavailable(MOVING.to_owned()), ReadError::Moved))
}

/// Checks the answer to a read, which counts if the group is open or a past state was read.
pub(crate) fn check_read<T>(
    core: &Core,
    group: &Group,
    consistency: Consistency,
    answer: Result<T, ReadError>,
) -> Result<T, ReadError> {
    match refuse_read(core, group).filter(|_| !is_past_state(consistency)) {
        Some(refusal) => Err(refusal),
        None => answer,
    }
}

/// Refuses reads of keys while a restore of the whole store has loaded only a part of them.
pub(crate) struct RestoreGuard<'a> {
    group: &'a Group,
    /// The restore may end between the read and its check.
    was_restoring: bool,
}

impl<'a> RestoreGuard<'a> {
    /// Call this before the read.
    pub(crate) fn new(group: &'a Group) -> Self {
        Self { group, was_restoring: group.state().is_restoring_whole() }
    }

    /// Call this after the read. A stale read takes whatever the replica has.
    pub(crate) fn check(&self, consistency: Consistency) -> Result<(), ReadError> {
        let is_restoring = self.was_restoring || self.group.state().is_restoring_whole();
        match is_restoring && consistency != Consistency::Stale {
            true => Err(ReadError::Unavailable(RESTORING.to_owned())),
            false => Ok(()),
        }
    }
}

/// Turns the refusal of a closed group into what the caller can act on.
///
/// `Moved` promises that no attempt was applied, so `moved` must be from before the proposal. A
/// shard that was only closed then may have reopened, applied a delayed attempt, and moved since.
pub(crate) fn check_write(
    moved: Option<Moved>,
    answer: Result<Reply, WriteError>,
) -> Result<Reply, WriteError> {
    match answer {
        Ok(Reply::Rejected(Rejection::Moving)) => Err(WriteError::not_applied(match moved {
            Some(moved) => WriteFailure::Moved(moved),
            None => WriteFailure::Unavailable(MOVING.to_owned()),
        })),
        answer => answer,
    }
}

/// Whether the caller is a node that may be copying keys into a group, and must know what is there.
/// Nobody else asks such a group; should it have taken over already, it is complete.
pub(crate) fn is_filled_by(core: &Core, group: &Group, caller: Caller) -> bool {
    core.registry().era_of(group.id()) == GroupEra::Next && core.directory.is_node(caller.endpoint)
}

/// Whether the keys of a group are in others for good, so that it changes no more.
pub(crate) fn is_past(core: &Core, group: &Group) -> bool {
    core.registry().era_of(group.id()) == GroupEra::Past
}

/// Whether a poll has told the last changes of a group that changes no more.
pub(crate) fn has_told_all(group: &Group, reply: &WatchReply) -> bool {
    let has_nothing = reply.events.is_empty()
        && reply.alone.is_empty()
        && reply.ended.is_empty()
        && reply.through >= WatchPosition::through(group.state().revision());
    has_nothing || runtime::planted("watch-leaves-early")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The client sends a write elsewhere after `Moved`, where its session is unknown.
    #[test]
    fn a_refusal_from_before_the_switch_is_retried_in_the_same_shard() {
        let refused = check_write(None, Ok(Reply::Rejected(Rejection::Moving)));
        assert!(matches!(refused, Err(WriteError { failure: WriteFailure::Unavailable(_), .. })));
    }
}
