//! Access rights that each request needs.

use aspen_core::{
    ClientRequest, ClientResponse, Command, ControlRequest, GroupId, LeaseRequest, LoadStep,
    ResizeRequest, Rights,
};

use super::audit::AuditLog;
use crate::service::refusal::Refusal;

/// Lets a request pass, or answers it with a denial. `who` is its sender in the audit log, or
/// `None` for a node.
pub(crate) fn check(
    audit: &AuditLog,
    who: impl Fn() -> Option<String>,
    rights: Rights,
    request: ClientRequest,
) -> Result<ClientRequest, ClientResponse> {
    let needed = needed(&request);
    if let Err(detail) = require(rights, needed) {
        audit.denied(&who().unwrap_or_default(), &detail);
        return Err(Refusal::Denied(detail).answer(&request));
    }
    let issues = matches!(request, ClientRequest::Control(ControlRequest::Ticket { .. }));
    if (needed == Rights::Admin || issues || request.group() == Some(GroupId::META))
        && let Some(who) = who()
    {
        match &request {
            ClientRequest::Control(request) => audit.action(&who, format_args!("{request:?}")),
            ClientRequest::Propose { command: Command::Load(LoadStep::Add { .. }), .. } => {}
            ClientRequest::Propose { command: Command::Load(_), group, .. } => {
                audit.action(&who, format_args!("restore of {group}"));
            }
            _ => audit.action(&who, "direct access to the registry"),
        }
    }
    Ok(request)
}

/// Fails with the reason if `rights` are less than `needed`.
pub(crate) fn require(rights: Rights, needed: Rights) -> Result<(), String> {
    if rights >= needed {
        return Ok(());
    }
    Err(format!("the ticket grants {rights:?}, this needs {needed:?}; use another ticket"))
}

/// Whether a request changes nothing.
pub(crate) fn only_reads(request: &ClientRequest) -> bool {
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
        ClientRequest::Propose { command, .. } => needed_by_command(command),
        // Its dispatch checks the rights of its type. No type needs more than this.
        ClientRequest::Encoded(_) => Rights::Admin,
        ClientRequest::Control(request) => needed_by_control(request),
        ClientRequest::Lease { request, .. } => match request {
            LeaseRequest::TimeToLive { .. }
            | LeaseRequest::List { .. }
            | LeaseRequest::Ttls { .. } => Rights::Read,
            LeaseRequest::KeepAlive { .. } => Rights::Write,
        },
    }
}

fn needed_by_command(command: &Command) -> Rights {
    match command {
        Command::Load(_) | Command::Internal(_) => Rights::Admin,
        Command::Transaction(_)
        | Command::OpenSession { .. }
        | Command::Compact { .. }
        | Command::GrantLease { .. }
        | Command::RevokeLease { .. }
        | Command::ExpireLeases { .. }
        | Command::PinRevision { .. }
        | Command::Commit(_) => Rights::Write,
    }
}

fn needed_by_control(request: &ControlRequest) -> Rights {
    match request {
        ControlRequest::Status
        | ControlRequest::Metrics { .. }
        | ControlRequest::Ticket { .. }
        | ControlRequest::Shards
        | ControlRequest::ShardEras
        | ControlRequest::NodeReports
        | ControlRequest::Resize(ResizeRequest::Status) => Rights::Read,
        ControlRequest::Init { .. }
        | ControlRequest::AddLearner { .. }
        | ControlRequest::ChangeMembership { .. }
        | ControlRequest::RemoveNode { .. }
        | ControlRequest::TransferLeader { .. }
        | ControlRequest::TriggerSnapshot { .. }
        | ControlRequest::MoveShard { .. }
        | ControlRequest::BalanceShards
        | ControlRequest::DrainNode { .. }
        | ControlRequest::Resize(_)
        | ControlRequest::ConnectPeer { .. } => Rights::Admin,
    }
}
