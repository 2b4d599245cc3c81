//! The Lease service.

use std::sync::Arc;

use aspen_core::access::KeySet;
use aspen_core::etcd::EtcdCommand;
use aspen_core::{KEEP_ALIVE_LEASES_MAX, KeyRange, LEASE_TTL_MS_MAX, LeaseId, Reply, runtime};
use futures_util::future::try_join_all;
use futures_util::stream::{self, StreamExt, TryStreamExt};

use crate::auth::{Principal, needs};
use crate::error::{Code, Error, Result};
use crate::gateway::in_time;
use crate::proto::{
    self, Empty, HeaderOnly, LeaseGrantRequest, LeaseLeasesResponse, LeaseRef, LeaseResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use crate::{Gateway, Messages};

/// etcd raises shorter TTLs to this, and refuses longer ones, in seconds.
pub(crate) const TTL_MIN: i64 = 2;
const TTL_MAX: i64 = 9_000_000_000;

/// Only the leader knows when a lease expires, and each lease takes a request.
const SORTED_LEASES_MAX: usize = 1_000;
const LEASE_LOOKUPS_MAX: usize = 64;

/// Returns the TTL that a lease gets, in milliseconds.
pub(crate) fn ttl_ms(ttl: i64) -> u64 {
    (ttl.clamp(TTL_MIN, TTL_MAX).cast_unsigned() * 1_000).min(LEASE_TTL_MS_MAX)
}

pub(crate) fn seconds(ms: u64) -> i64 {
    (ms / 1_000).cast_signed()
}

impl Gateway {
    /// Grants a lease.
    pub async fn lease_grant(&self, request: LeaseGrantRequest) -> Result<LeaseResponse> {
        self.check_alarms(true)?;
        if request.ttl > TTL_MAX {
            return Err(Error::TTL_TOO_LARGE);
        }
        if request.id < 0 {
            return Err(Error::invalid("negative lease IDs are not supported"));
        }
        self.local_state().await?;
        let id = (request.id != 0).then(|| proto::lease(request.id));
        let ttl_ms = ttl_ms(request.ttl.max(self.options.min_lease_ttl_s.into()));
        let grant = in_time(self.backend.leases().grant(id, ttl_ms)).await?;
        let (id, ttl) = (grant.lease.get().cast_signed(), seconds(grant.ttl_ms));
        Ok(LeaseResponse { header: self.current_header(), id, ttl })
    }

    /// Revokes a lease, and deletes its keys.
    pub async fn lease_revoke(&self, request: LeaseRef) -> Result<HeaderOnly> {
        self.revoke_within(request, None).await
    }

    pub(crate) async fn revoke_within(
        &self,
        request: LeaseRef,
        allowed: Option<KeySet>,
    ) -> Result<HeaderOnly> {
        self.check_alarms(false)?;
        self.local_state().await?;
        let revoking = async {
            let allowed = allowed.unwrap_or_else(|| KeySet::from_iter([KeyRange::all()]));
            let command = EtcdCommand::RevokeWithin(proto::lease(request.id), allowed);
            let Reply::LeaseRevoked { revision, .. } = self.backend.propose(command).await? else {
                return Err(Error::new(Code::Internal, "unexpected reply to a revocation"));
            };
            self.applied(revision).await;
            Ok::<_, Error>(HeaderOnly { header: self.header(revision) })
        };
        in_time(revoking).await
    }

    /// Renews leases, and answers in order. An unknown lease gets a TTL of 0.
    pub fn lease_keep_alive(
        self: Arc<Self>,
        requests: Messages<LeaseRef>,
    ) -> Messages<LeaseResponse> {
        self.keep_alive_as(None, requests)
    }

    pub(crate) fn keep_alive_as(
        self: Arc<Self>,
        principal: Option<Arc<Principal>>,
        requests: Messages<LeaseRef>,
    ) -> Messages<LeaseResponse> {
        let batches = requests.try_ready_chunks(KEEP_ALIVE_LEASES_MAX).map_err(|failed| failed.1);
        let renewed = batches.and_then(move |batch| self.clone().renew(principal.clone(), batch));
        renewed.map_ok(|responses| stream::iter(responses).map(Ok)).try_flatten().boxed()
    }

    async fn renew(
        self: Arc<Self>,
        principal: Option<Arc<Principal>>,
        batch: Vec<LeaseRef>,
    ) -> Result<Vec<LeaseResponse>> {
        if let Some(principal) = principal {
            let needs: Vec<_> = batch.iter().flat_map(needs::write_lease).collect();
            principal.authorize(&needs).await?;
        }
        // The revision must not be later than a revocation that follows the renewal.
        let header = self.header(self.local_state().await?.revision);
        let ids = batch.iter().map(|lease| proto::lease(lease.id)).collect();
        let ttls = in_time(self.backend.leases().keep_alive(ids)).await?;
        let response = |(LeaseRef { id }, ttl_ms): (_, Option<u64>)| LeaseResponse {
            header: header.clone(),
            id,
            ttl: ttl_ms.map_or(0, seconds),
        };
        Ok(batch.into_iter().zip(ttls).map(response).collect())
    }

    /// Returns the time that a lease has left; -1 for an unknown lease.
    pub(crate) async fn lease_time_to_live(
        &self,
        LeaseTimeToLiveRequest { id, keys }: LeaseTimeToLiveRequest,
    ) -> Result<LeaseTimeToLiveResponse> {
        let header = self.header(self.local_state().await?.revision);
        let status = in_time(self.backend.leases().time_to_live(proto::lease(id), keys)).await?;
        let Some(status) = status else {
            return Ok(LeaseTimeToLiveResponse { header, id, ttl: -1, ..Default::default() });
        };
        if keys && status.keys_attached > status.keys.len() as u64 {
            let (all, listed) = (status.keys_attached, status.keys.len());
            let detail = format!("the lease has {all} keys, but only {listed} can be listed");
            return Err(Error::new(Code::ResourceExhausted, detail));
        }
        let (ttl, granted_ttl) = (seconds(status.remaining_ms), seconds(status.ttl_ms));
        let keys = status.keys.into_iter().map(Into::into).collect();
        Ok(LeaseTimeToLiveResponse { header, id, ttl, granted_ttl, keys })
    }

    /// Lists the leases in the order in which they expire, or by id if there are very many.
    pub(crate) async fn lease_leases(&self, _: Empty) -> Result<LeaseLeasesResponse> {
        let header = self.header(self.local_state().await?.revision);
        let ids = in_time(self.backend.leases().list()).await?;
        let ids =
            if ids.len() <= SORTED_LEASES_MAX { in_time(self.by_expiry(ids)).await? } else { ids };
        let lease = |id: LeaseId| LeaseRef { id: id.get().cast_signed() };
        Ok(LeaseLeasesResponse { header, leases: ids.into_iter().map(lease).collect() })
    }

    async fn by_expiry(&self, ids: Vec<LeaseId>) -> Result<Vec<LeaseId>> {
        let (began, mut deadlines) = (runtime::now(), Vec::new());
        for batch in ids.chunks(LEASE_LOOKUPS_MAX) {
            let lookups = batch.iter().map(|id| self.backend.leases().time_to_live(*id, false));
            let (statuses, now_ms) =
                (try_join_all(lookups).await?, runtime::elapsed(began).as_millis() as u64);
            let found = statuses.into_iter().zip(batch);
            deadlines.extend(
                found.filter_map(|(status, id)| Some((now_ms + status?.remaining_ms, *id))),
            );
        }
        deadlines.sort_unstable();
        Ok(deadlines.into_iter().map(|(_, id)| id).collect())
    }
}
