//! Access rights that each request needs.

use aspen_core::{
    ClientRequest, ClientResponse, ControlRequest, GroupId, LeaseRequest, ResizeRequest, Rights,
};

use super::refusal::Refusal;

/// Lets a request pass, or answers it with a denial.
pub(super) fn check(
    rights: Rights,
    request: ClientRequest,
) -> Result<ClientRequest, ClientResponse> {
    let needed = needed(&request);
    if rights >= needed {
        return Ok(request);
    }
    let detail = format!("the ticket grants {rights:?}, this needs {needed:?}; use another ticket");
    Err(Refusal::Denied(detail).answer(&request))
}

/// Whether a request changes nothing.
pub(super) fn only_reads(request: &ClientRequest) -> bool {
    needed(request) == Rights::Read
}

/// The least right that allows a request.
fn needed(request: &ClientRequest) -> Rights {
    match request {
        ClientRequest::Read { .. }
        | ClientRequest::Scan { .. }
        | ClientRequest::Watch { .. }
        | ClientRequest::Sql { .. }
        | ClientRequest::SqlAllShards { .. }
        | ClientRequest::Validate { .. }
        | ClientRequest::Parts { .. } => Rights::Read,
        // A write to the meta group changes the cluster: it holds the registry.
        ClientRequest::Propose { group, .. } if *group == GroupId::META => Rights::Admin,
        ClientRequest::Propose { command: aspen_core::Command::Load(_), .. } => Rights::Admin,
        ClientRequest::Propose { .. } => Rights::Write,
        ClientRequest::Control(
            ControlRequest::Status
            | ControlRequest::Metrics { .. }
            | ControlRequest::Ticket { .. }
            | ControlRequest::Shards
            | ControlRequest::ShardEras
            | ControlRequest::NodeReports
            | ControlRequest::Resize(ResizeRequest::Status),
        ) => Rights::Read,
        ClientRequest::Control(_) => Rights::Admin,
        ClientRequest::Lease { request, .. } => match request {
            LeaseRequest::TimeToLive { .. }
            | LeaseRequest::List { .. }
            | LeaseRequest::Ttls { .. } => Rights::Read,
            LeaseRequest::KeepAlive { .. } => Rights::Write,
        },
    }
}
