//! Responses for a damaged replica. Clients give up after `Corrupt`, and try another node after
//! `Unavailable`.

use aspen_core::{ClientResponse, GroupId, ReadError, SqlError, WatchPollError};

use crate::core::Core;

/// Sends the client to another node, if there is one.
pub(super) fn redirect(core: &Core, error: ReadError) -> ReadError {
    match error {
        ReadError::Corrupt(reason) if core.directory.all().len() > 1 => ReadError::Unavailable(
            format!("the replica on node {} is damaged: {reason}", core.node),
        ),
        other => other,
    }
}

pub(super) fn redirect_response(core: &Core, mut response: ClientResponse) -> ClientResponse {
    if let ClientResponse::Read(Err(error))
    | ClientResponse::Scan(Err(error))
    | ClientResponse::Lease(Err(error))
    | ClientResponse::Validate(Err(error))
    | ClientResponse::Parts(Err(error))
    | ClientResponse::Watch(Err(WatchPollError::Read(error)))
    | ClientResponse::Sql(Err(SqlError::Read(error))) = &mut response
    {
        *error = redirect(core, error.clone());
    }
    response
}

/// Describes the quarantine of a group's only replica.
pub(super) fn of_sole_replica(core: &Core, group: GroupId) -> Option<String> {
    let quarantine = core.host.quarantine_of(group)?;
    let is_alone =
        core.locate_group(group).map_or(core.directory.all().len() <= 1, |it| it.leader.is_none());
    is_alone.then(|| quarantine.to_string())
}
