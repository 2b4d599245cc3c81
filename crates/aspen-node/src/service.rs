//! Request handler for clients and joining nodes.

pub(crate) mod access;
pub(crate) mod cluster;
pub(crate) mod cross_shard;
pub(crate) mod data;
#[cfg(feature = "etcd")]
pub(crate) mod etcd_backend;
mod refusal;
mod requests;
mod slow_requests;
#[cfg(test)]
pub(crate) mod tests;

use std::sync::{Arc, OnceLock, Weak};

use aspen_core::access::TicketHandler;
use aspen_core::request::RequestError;
use aspen_core::{
    Caller, ClientRequest, ClientResponse, EndpointKey, GroupId, JoinReply, JoinRequest, ReadReply,
    ReadRequest, RequestHandler, TicketId, runtime,
};
use async_trait::async_trait;
use futures_util::future::join_all;

use self::access::audit::AuditLog;
use self::access::named_ticket::NamedTicket;
use self::access::protected_groups::GuardedRequests;
use self::cross_shard::all_shards_sql::AllShardsSql;
use self::data::WritePath;
use self::data::backup::BackupJobState;
use self::slow_requests::SlowLog;
use crate::base::core::Core;
use crate::base::counters::foreground::Served;
use crate::cluster::membership::join;
use crate::cluster::placement::PlacementState;
use crate::cluster::resize::Resizer;
use crate::cluster::upgrade::UpgradeState;
use crate::disk::guard::DiskGuard;
use crate::replicas::health::Health;
use crate::replicas::integrity::IntegrityState;
use crate::replicas::watches::Watches;

const UNNAMED: &str = "unnamed ticket";

/// The node's request handler. It passes each request on with the parts that its handler uses.
pub(crate) struct Service {
    pub(crate) core: Arc<Core>,
    pub(crate) audit: Arc<AuditLog>,
    pub(crate) backup: Arc<BackupJobState>,
    pub(crate) guard: Arc<DiskGuard>,
    pub(crate) health: Arc<Health>,
    pub(crate) integrity: Arc<IntegrityState>,
    pub(crate) placement: Arc<PlacementState>,
    pub(crate) resizer: Arc<Resizer>,
    pub(crate) upgrade: Arc<UpgradeState>,
    pub(crate) watches: Arc<Watches>,
    pub(crate) writes: WritePath,
    /// Reads the shards through a client that uses this service, so the two must not keep each
    /// other.
    pub(crate) all_shards: OnceLock<Weak<AllShardsSql>>,
    pub(crate) slow_log: SlowLog,
    pub(crate) quotas: access::scope::Quotas,
}

impl Service {
    /// Answers a read from memory, if nothing is in its way. The caller must be an admin.
    pub(crate) fn read_now(&self, id: GroupId, request: &ReadRequest) -> Option<ReadReply> {
        self.read_now_for(self.core.endpoint, id, request)
    }

    fn read_now_for(
        &self,
        client: EndpointKey,
        id: GroupId,
        request: &ReadRequest,
    ) -> Option<ReadReply> {
        let began = runtime::now();
        let reply = read_now(&self.core, id, request)?;
        self.core.counters.requests.record_read(began);
        if !request.keys.is_empty() {
            self.core.counters.foreground.record(client, Served::READ, began);
        }
        Some(reply)
    }

    /// Sets what answers queries over all shards.
    pub(crate) fn set_all_shards(&self, all_shards: Weak<AllShardsSql>) {
        // The first one stays; there is only one.
        let _ = self.all_shards.set(all_shards);
    }

    async fn wait_until_checked(&self) {
        if let Some(guard) = self.core.unchecked_incarnation() {
            Box::pin(guard.wait_until_checked()).await;
        }
    }

    /// Handles a batch. A named `ticket` has confined its requests, except the encoded ones.
    async fn handle_as(
        &self,
        ticket: Option<&NamedTicket>,
        caller: Caller,
        requests: Vec<ClientRequest>,
    ) -> Vec<ClientResponse> {
        self.wait_until_checked().await;
        let who = ticket.map_or(UNNAMED, |ticket| &ticket.who);
        let mut guarded = GuardedRequests::among(caller, &requests);
        if let [ClientRequest::Read { group, request }] = &requests[..]
            && guarded.is_empty()
            && let Some(reply) = self.read_now_for(caller.endpoint, *group, request)
        {
            return vec![ClientResponse::Read(Ok(reply))];
        }
        let began = runtime::now();
        let served = Served::among(&requests);
        let timer = self.slow_log.time(&requests);
        let mut batch = data::Batch::default();
        let (mut others, mut encoded) = (Vec::new(), Vec::new());
        let mut refused = guarded.refuse(&self.core, &self.audit, who).await;
        let mut checks = data::checks::BatchChecks::new(&self.core, caller);
        let sender = || (!self.core.directory.is_node(caller.endpoint)).then(|| who.to_owned());
        for (position, request) in requests.into_iter().enumerate() {
            // Its checks need its content, so they are part of its dispatch.
            if let ClientRequest::Encoded(request) = request {
                let response = requests::dispatch(self, ticket, caller, request);
                encoded.push(async move { (position, response.await) });
                continue;
            }
            let permitted = match refused.remove(&position) {
                Some(refusal) => Err(refusal),
                None => access::rights::check(&self.audit, sender, caller.rights, request),
            };
            let request = match permitted.and_then(|request| checks.check(position, request)) {
                Ok(request) => request,
                Err(refusal) => {
                    batch.answer(position, refusal);
                    continue;
                }
            };
            match request {
                ClientRequest::Read { group, request } => batch.read(position, group, request),
                ClientRequest::Propose { group, session, mut command } => {
                    let locks = &self.writes.cross_shard.renewed_locks;
                    locks.defer_abort(&self.core, caller, &mut command);
                    batch.propose(position, group, session, command, &self.core, &self.writes);
                }
                other => others.push((position, other)),
            }
        }
        for (position, response) in join_all(encoded).await {
            batch.answer(position, ClientResponse::Encoded(response));
        }
        let keep_alives = data::keep_alives::KeepAlives::among(&others);
        let mut responses = tokio::select! {
            biased;
            never = keep_alives.hold(&self.core) => never,
            responses = timer.timeline.scope(batch.run(self, caller, others)) => responses,
        };
        checks.recheck(&mut responses);
        for (position, refusal) in guarded.refuse(&self.core, &self.audit, who).await {
            responses[position] = refusal;
        }
        self.core.counters.requests.record(began, &responses);
        self.core.counters.foreground.record(caller.endpoint, served, began);
        responses
    }
}

/// Reads from memory, if that needs no round and passes every check.
fn read_now(core: &Core, id: GroupId, request: &ReadRequest) -> Option<ReadReply> {
    let group = core.host.group(id)?;
    let restore = data::closed_shard::RestoreGuard::new(&group);
    let reply = group.read_now(request)?;
    let counts = data::closed_shard::refuse_read(core, &group).is_none()
        && restore.check(request.consistency).is_ok()
        && data::checks::allows_read(core, &group, request);
    counts.then_some(reply)
}

#[async_trait]
impl RequestHandler for Service {
    async fn handle(&self, caller: Caller, requests: Vec<ClientRequest>) -> Vec<ClientResponse> {
        self.handle_as(None, caller, requests).await
    }

    async fn join(&self, request: JoinRequest) -> JoinReply {
        join::admit(&self.core, &self.placement, request).await
    }

    async fn for_ticket(
        self: Arc<Self>,
        id: TicketId,
    ) -> Result<Arc<dyn TicketHandler>, RequestError> {
        Ok(Arc::new(NamedTicket::admit(self, id).await?))
    }
}
