//! Responses for a damaged or disputed replica. Clients give up after `Corrupt`, and try another
//! node after `Unavailable`.

use aspen_core::{
    ClientRequest, ClientResponse, Consistency, GroupId, ReadError, SqlError, WatchPollError,
};

use super::refusal::Refusal;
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

/// Describes the quarantine of a replica that is the only one, or that no other has rebuilt.
pub(super) fn without_source(core: &Core, group: GroupId) -> Option<String> {
    let quarantine = core.host.quarantine_of(group)?;
    let is_alone =
        core.locate_group(group).map_or(core.directory.all().len() <= 1, |it| it.leader.is_none());
    (is_alone || quarantine.blocked_by.is_some()).then(|| quarantine.to_string())
}

/// Refuses to read or change the current state of a disputed shard: the answer may be wrong, and a
/// write may have another effect on the side that is kept. Stale reads let an operator compare the
/// sides, and leases stay alive.
pub(super) fn check_dispute(
    core: &Core,
    request: ClientRequest,
) -> Result<ClientRequest, ClientResponse> {
    let group = match &request {
        // Nodes confirm leaders with reads of no keys.
        ClientRequest::Read { group, request }
            if is_current(request.consistency) && !request.keys.is_empty() =>
        {
            group
        }
        ClientRequest::Scan { group, request } if is_current(request.effective_consistency()) => {
            group
        }
        ClientRequest::Sql { group, request } if is_current(request.consistency) => group,
        ClientRequest::Propose { group, .. }
        | ClientRequest::Validate { group, .. }
        | ClientRequest::Watch { group, .. } => group,
        _ => return Ok(request),
    };
    if !core.host.group(*group).is_some_and(|replica| replica.is_disputed()) {
        return Ok(request);
    }
    let why = format!(
        "{group} is disputed: its replicas differ, and no majority agrees; run `aspen doctor`"
    );
    Err(Refusal::Disputed(why).answer(&request))
}

fn is_current(consistency: Consistency) -> bool {
    matches!(consistency, Consistency::Linearizable | Consistency::Lease)
}
