//! Dispatch of encoded requests: rights and metrics follow from each request's declaration.

use aspen_core::request::access::{
    GetCookies, IssueTicket, ListTickets, ReissueTicket, RevokeTicket,
};
use aspen_core::request::backup::{GetAgedTtls, GetBackupJob, GetGrantedTtls, GetRestoringGroups};
use aspen_core::request::commit::{EndTransactions, RenewLocks, ValidateNow};
use aspen_core::request::contention::{EndClaim, GetContendedKeys, ProtectReads, TakeTurn};
use aspen_core::request::credentials::{
    GetCredentials, GetCredentialsRevision, RestoreCredentials,
};
use aspen_core::request::etcd::{
    CreateEtcdKeyspace, DefragmentEtcd, GetEtcdAlarms, HasEtcdKeyspace, ProposeEtcd, SwapEtcdAuth,
};
use aspen_core::request::gather::Gather;
use aspen_core::request::growth::{GetGrowth, GetLatencies, GetSpace, SetGrowth};
use aspen_core::request::health::{GetAilments, GetLeader, GetTime};
use aspen_core::request::integrity::{GetIntegrity, VerifyGroup};
use aspen_core::request::replication::{GetReplication, SetReplication, SetVoting};
use aspen_core::request::snapshot::{GetReadableRanges, TakeSnapshot};
use aspen_core::request::sql::SqlStatement;
use aspen_core::request::transfers::GetTransfers;
use aspen_core::request::upgrade::{
    FinishUpgrade, GetBuildInfo, GetUpgradeStatus, RequireCapabilities,
};
use aspen_core::request::watch::QueuePolls;
use aspen_core::request::{EncodedRequest, EncodedResponse, Request, RequestError};
use aspen_core::runtime::{self, boxed};
use aspen_core::{Caller, ErrorKind, GroupId, KeyRange, ReadError, Rights, codec};

use super::access::audit::AuditLog;
use super::access::named_ticket::NamedTicket;
use super::access::scope::Touches;
use super::access::{credentials, protected_groups, rights, tickets};
use super::cluster::{node_reports, replication, transfers};
use super::cross_shard::{
    all_shards_sql, client_clocks, end_lists, renewed_locks, shared_snapshots, unlogged_reads,
};
use super::data::{backup, checks, contended_writes};
use super::{Service, UNNAMED};
use crate::base::core::Core;
use crate::cluster::{etcd_keyspace, resize, upgrade};
use crate::replicas::{contention, integrity, restores, watches};

/// Maps each type of request to an `async fn(&Core, Caller, R) -> Result<R::Response, _>`.
/// The fields of the [`Service`] in brackets are passed by reference after the `Core`.
macro_rules! handlers {
    ($($request:ty => $handler:path $([$($($part:ident).+),+])?,)+) => {
        #[cfg(test)]
        const SPECS: &[aspen_core::request::RequestSpec] =
            &[GetReadableRanges::SPEC, SqlStatement::SPEC, $(<$request>::SPEC),+];

        /// Handles one request.
        pub(super) async fn dispatch(
            service: &Service,
            ticket: Option<&NamedTicket>,
            caller: Caller,
            request: EncodedRequest,
        ) -> EncodedResponse {
            let core: &Core = &service.core;
            $(if request.id() == <$request>::SPEC.id {
                let handle = |decoded| $handler(core, $($(&service$(.$part)+,)+)? caller, decoded);
                return serve::<$request, _>(service, ticket, caller, &request, handle).await;
            })+
            // The only request that is about the caller's ticket.
            if request.id() == GetReadableRanges::SPEC.id {
                let handle = |GetReadableRanges| std::future::ready(Ok(readable_ranges(ticket)));
                return serve(service, ticket, caller, &request, handle).await;
            }
            // The only request that reads through the node's own client.
            if request.id() == SqlStatement::SPEC.id {
                let handle = |statement| all_shards_sql::statement(service, statement);
                return serve(service, ticket, caller, &request, handle).await;
            }
            Err(RequestError::unsupported())
        }
    };
}

handlers! {
    GetBuildInfo => upgrade::build_info,
    GetUpgradeStatus => upgrade::status,
    FinishUpgrade => upgrade::finish [upgrade],
    RequireCapabilities => upgrade::require_here [upgrade],
    SetVoting => super::cluster::control::set_voting,
    SetReplication => replication::set,
    GetReplication => replication::status [placement],
    GetRestoringGroups => restores::restoring_groups,
    GetGrantedTtls => backup::granted_ttls,
    GetAgedTtls => backup::aged_ttls,
    GetBackupJob => backup::job [backup],
    GetTransfers => transfers::report [backup, integrity],
    GetCredentialsRevision => credentials::revision,
    GetCredentials => credentials::read,
    RestoreCredentials => credentials::restore,
    VerifyGroup => integrity::verify_group [integrity],
    GetIntegrity => integrity::status,
    QueuePolls => watches::queue_polls [watches],
    HasEtcdKeyspace => etcd_keyspace::exists,
    CreateEtcdKeyspace => etcd_keyspace::create,
    ProposeEtcd => super::data::propose_etcd [guard],
    IssueTicket => tickets::issue,
    ReissueTicket => tickets::reissue,
    RevokeTicket => tickets::revoke,
    ListTickets => tickets::list,
    GetCookies => tickets::cookies,
    GetEtcdAlarms => etcd_keyspace::alarms,
    SwapEtcdAuth => etcd_keyspace::swap_auth,
    TakeTurn => contended_writes::take_turn [writes.contention],
    ProtectReads => contention::protect_reads [writes.contention],
    EndClaim => contention::end_claim [writes.contention],
    GetContendedKeys => contention::contended_keys [writes.contention],
    GetLeader => super::cluster::status::leader,
    GetAilments => super::cluster::status::ailments [health],
    GetLatencies => node_reports::latencies,
    GetSpace => resize::space::report [guard],
    SetGrowth => resize::auto::set_policy,
    GetGrowth => resize::auto::status [resizer],
    DefragmentEtcd => super::data::defragment_etcd,
    TakeSnapshot => shared_snapshots::take [writes.cross_shard.shared_snapshots],
    ValidateNow => unlogged_reads::validate_now [writes.contention],
    RenewLocks => renewed_locks::renew [writes.cross_shard.renewed_locks],
    EndTransactions => end_lists::end_transactions [writes],
    Gather => super::data::gather::answer,
    GetTime => client_clocks::time,
}

fn readable_ranges(ticket: Option<&NamedTicket>) -> Vec<KeyRange> {
    let scope = ticket.and_then(|ticket| ticket.scope.as_ref());
    scope.map_or_else(|| vec![KeyRange::all()], |scope| scope.keys.ranges().to_vec())
}

#[boxed]
async fn serve<R: Touches, F: Future<Output = Result<R::Response, RequestError>> + Send>(
    service: &Service,
    ticket: Option<&NamedTicket>,
    caller: Caller,
    request: &EncodedRequest,
    handle: impl FnOnce(R) -> F + Send + 'async_recursion,
) -> EncodedResponse {
    let (core, began) = (&*service.core, runtime::now());
    let responding = async {
        let request: R = authorize(core, &service.audit, ticket, caller, request)?;
        checks::require_member(core)?;
        if let Some(group) = request.leader_of().filter(|group| *group == GroupId::ETCD) {
            protected_groups::check(core, caller, group, R::SPEC.rights == Rights::Read).await?;
        }
        let response = handle(request).await.map_err(|error| locate(core, error))?;
        codec::encode(&response)
            .map_err(|error| RequestError::new(ErrorKind::Bug, error.to_string()).maybe_applied())
    };
    let response = responding.await;
    core.counters.requests.record_encoded(R::SPEC.label, began, response.as_ref().err());
    response
}

/// Decodes a request that the caller may make, and writes the audit log.
fn authorize<R: Touches>(
    core: &Core,
    audit: &AuditLog,
    ticket: Option<&NamedTicket>,
    caller: Caller,
    request: &EncodedRequest,
) -> Result<R, RequestError> {
    let (who, label) = (ticket.map_or(UNNAMED, |ticket| &ticket.who), R::SPEC.label);
    let deny = |reason| {
        audit.denied(who, format_args!("{label}: {reason}"));
        ReadError::Denied(reason)
    };
    rights::require(caller.rights, R::SPEC.rights).map_err(deny)?;
    let request: R = request.decode()?;
    if let Some(scope) = ticket.and_then(|ticket| ticket.scope.as_ref()) {
        scope.check_target(request.target()).map_err(deny)?;
    }
    if R::SPEC.rights == Rights::Admin && !core.directory.is_node(caller.endpoint) {
        audit.action(who, format_args!("{label}{}", request.target()));
    }
    Ok(request)
}

/// Adds the leader's address to a redirect.
fn locate(core: &Core, error: RequestError) -> RequestError {
    let Some(hint) = error.not_leader() else { return error };
    let located = RequestError::from(core.directory.locate(hint.clone()));
    if error.may_have_happened() { located.maybe_applied() } else { located }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::base::counters::requests::REQUESTS;

    #[test]
    fn ids_and_metric_labels_are_unique() {
        let ids: BTreeSet<_> = SPECS.iter().map(|spec| spec.id).collect();
        assert_eq!(ids.len(), SPECS.len());
        let labels: BTreeSet<_> = SPECS.iter().map(|spec| spec.label).chain(REQUESTS).collect();
        assert_eq!(labels.len(), SPECS.len() + REQUESTS.len());
    }
}
