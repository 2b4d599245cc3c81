//! The list of what a group has applied of transactions over several shards.

use aspen_core::{
    KeyRange, PartState, PartsReply, PartsRequest, ReadError, Revision, WatchPosition,
};
use aspen_storage::ChangesRequest;

use crate::replica::Replica;

/// How many changes of a revision one step looks at.
const VISITS_MAX: usize = 10_000;

/// Answers a request once the replica has caught up.
pub(super) async fn list(
    replica: &Replica,
    request: PartsRequest,
) -> Result<PartsReply, ReadError> {
    let range = request.range.clone();
    let mut reply = replica.timed_read(replica.state.locks().parts(request)).await?;
    for state in &mut reply.states {
        if let PartState::Applied { revision, .. } = state
            && let Some(changed) = *revision
            && !has_changes(replica, &range, changed).await?
        {
            *revision = None;
        }
    }
    Ok(reply)
}

/// Whether a revision has changed keys of a range.
async fn has_changes(
    replica: &Replica,
    range: &KeyRange,
    revision: Revision,
) -> Result<bool, ReadError> {
    let mut after = WatchPosition::through(Revision::new(revision.get().saturating_sub(1)));
    while after < WatchPosition::through(revision) {
        let request = ChangesRequest {
            range: range.clone(),
            after,
            until: revision,
            visits_max: VISITS_MAX,
            bytes_max: 1,
        };
        let found = replica.timed_read(replica.state.changes(request)).await?;
        if !found.changes.is_empty() {
            return Ok(true);
        }
        after = found.through;
    }
    Ok(false)
}
