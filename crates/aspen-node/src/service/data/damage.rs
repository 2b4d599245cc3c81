//! Responses for a damaged or disputed replica. Clients give up after `Corrupt`, and try another
//! node after `Unavailable`.

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_core::{
    ClientRequest, ClientResponse, Consistency, GroupId, ReadError, SqlError, WatchPollError,
    WriteError, WriteFailure,
};
use aspen_raft::Group;

use crate::base::core::Core;
use crate::service::refusal::Refusal;

/// Sends the client to another node, if there is one.
pub(crate) fn redirect(core: &Core, error: ReadError) -> ReadError {
    match error {
        ReadError::Corrupt(reason) if core.directory.all().len() > 1 => ReadError::Unavailable(
            format!("the replica on node {} is damaged: {reason}", core.node),
        ),
        other => other,
    }
}

pub(crate) fn redirect_response(core: &Core, mut response: ClientResponse) -> ClientResponse {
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

/// Refuses to read or change the current state of a disputed shard: the answer may be wrong, and a
/// write may have another effect on the side that is kept. Stale reads let an operator compare the
/// sides, and leases stay alive.
#[derive(Default)]
pub(crate) struct DisputeGuard {
    replicas: BTreeMap<GroupId, Option<Arc<Group>>>,
    /// The position and group of each request that was let through.
    admitted: Vec<(usize, GroupId)>,
}

impl DisputeGuard {
    /// Checks the request at a position of its batch.
    pub(crate) fn check(
        &mut self,
        core: &Core,
        position: usize,
        request: ClientRequest,
    ) -> Result<ClientRequest, ClientResponse> {
        let Some(group) = group_needing_current_state(&request) else { return Ok(request) };
        let replica = self.replicas.entry(group).or_insert_with(|| core.host.group(group));
        if replica.as_ref().is_some_and(|replica| replica.is_disputed()) {
            return Err(Refusal::Disputed(describe_dispute(group)).answer(&request));
        }
        self.admitted.push((position, group));
        Ok(request)
    }

    /// Withdraws the responses of replicas that learned of a dispute while they caught up for them.
    pub(crate) fn recheck(self, responses: &mut [ClientResponse]) {
        for replica in self.replicas.into_values().flatten().filter(|it| it.is_disputed()) {
            let admitted = self.admitted.iter().filter(|(_, group)| *group == replica.id());
            for (position, group) in admitted {
                if let Some(response) = responses.get_mut(*position) {
                    withdraw(response, describe_dispute(*group));
                }
            }
        }
    }
}

fn group_needing_current_state(request: &ClientRequest) -> Option<GroupId> {
    match request {
        // Nodes confirm leaders with reads of no keys.
        ClientRequest::Read { group, request } => {
            (is_current(request.consistency) && !request.keys.is_empty()).then_some(*group)
        }
        ClientRequest::Scan { group, request } => {
            is_current(request.effective_consistency()).then_some(*group)
        }
        ClientRequest::Sql { group, request } => is_current(request.consistency).then_some(*group),
        ClientRequest::Propose { group, .. }
        | ClientRequest::Validate { group, .. }
        | ClientRequest::Watch { group, .. } => Some(*group),
        _ => None,
    }
}

fn describe_dispute(group: GroupId) -> String {
    format!("{group} is disputed: its replicas differ, and no majority agrees; run `aspen doctor`")
}

fn withdraw(response: &mut ClientResponse, why: String) {
    let unread = ReadError::Unavailable(why.clone());
    match response {
        ClientResponse::Read(result) => *result = Err(unread),
        ClientResponse::Scan(result) => *result = Err(unread),
        ClientResponse::Validate(result) => *result = Err(unread),
        ClientResponse::Sql(result) => *result = Err(unread.into()),
        ClientResponse::Watch(result) => *result = Err(unread.into()),
        ClientResponse::Propose(result @ Ok(_)) => {
            *result = Err(WriteError::maybe_applied(WriteFailure::Unavailable(why)));
        }
        _ => {}
    }
}

fn is_current(consistency: Consistency) -> bool {
    matches!(consistency, Consistency::Linearizable | Consistency::Lease)
}
