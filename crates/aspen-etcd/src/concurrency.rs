//! The Lock and Election services.
//!
//! They use the keys of etcd's client-side recipes, so both kinds of clients can share a lock: each
//! candidate has the key `<name>/<lease in hex>`, and the oldest key wins.

use std::sync::Arc;

use aspen_core::{KeyRange, runtime};
use bytes::Bytes;
use futures_util::stream::{self, StreamExt, TryStreamExt};

use crate::error::{Code, Error, Result};
use crate::proto::{
    CampaignRequest, CampaignResponse, Compare, CompareTarget, DeleteRangeRequest, EventType,
    HeaderOnly, LeaderKey, LeaderRequest, LeaderResponse, LeaseGrantRequest, ProclaimRequest,
    PutRequest, RangeRequest, RequestOp, ResignRequest, ResponseHeader, SortOrder, SortTarget,
    TxnRequest, TxnResponse, UnlockRequest, WatchCreateRequest, WatchRequest, WatchResponse,
};
use crate::{Gateway, Messages};

/// The TTL of the lease that is granted if a request names none, in seconds.
const DEFAULT_TTL: i64 = 60;

/// Withdraws a candidate when dropped, so that a client that gave up does not block the others.
struct Candidacy(Option<(Arc<Gateway>, LeaderKey, runtime::watch::Receiver<()>)>);

impl Drop for Candidacy {
    fn drop(&mut self) {
        if let Some((gateway, own, pending)) = self.0.take() {
            // If this fails, the key expires with its lease.
            runtime::spawn(async move {
                let _ = gateway.resign(ResignRequest { leader: Some(own) }).await;
                drop(pending);
            });
        }
    }
}

impl Gateway {
    /// Releases a lock.
    pub async fn unlock(&self, UnlockRequest { key }: UnlockRequest) -> Result<HeaderOnly> {
        let deleted = self.delete_range(DeleteRangeRequest { key, ..Default::default() }).await?;
        Ok(HeaderOnly { header: deleted.header })
    }

    /// Waits to become the leader of an election.
    pub async fn campaign(self: Arc<Self>, request: CampaignRequest) -> Result<CampaignResponse> {
        // In a task of its own, so that the key is withdrawn even if the caller leaves right now.
        let entered = runtime::spawn(self.clone().enter(request)).await;
        let (own, mut candidacy) = entered.map_err(|_| Error::TIMED_OUT)??;
        let up_to_own = RangeRequest {
            max_create_revision: own.rev,
            ..candidates(&own.name, SortOrder::DESCEND, 2)
        };
        loop {
            let found = self.patient_range(&up_to_own).await?;
            if found.kvs.iter().all(|entry| entry.key != own.key) {
                return Err(Error::new(Code::Unknown, "mutex: session is expired"));
            }
            let Some(ahead) = found.kvs.iter().find(|entry| entry.key != own.key) else {
                candidacy.0 = None;
                return Ok(CampaignResponse { header: found.header, leader: Some(own) });
            };
            let keys = [&ahead.key, &own.key].map(|key| (key.clone(), Bytes::new()));
            self.changes_after(&found.header, keys.into()).try_next().await?;
        }
    }

    async fn enter(self: Arc<Self>, request: CampaignRequest) -> Result<(LeaderKey, Candidacy)> {
        let pending = self.candidacies.subscribe();
        let CampaignRequest { name, mut lease, value } = request;
        if lease == 0 {
            lease = self.lease_grant(LeaseGrantRequest { ttl: DEFAULT_TTL, id: 0 }).await?.id;
        }
        let key = Bytes::from([&name, format!("/{lease:x}").as_bytes()].concat());
        let mut own = LeaderKey { name, key, rev: 0, lease };
        let mut created = self.if_created_at(&own, put(&own, value.clone())).await?;
        let existing = created.responses.pop().and_then(|it| it.response_range?.kvs.pop());
        let revision = created.header.unwrap_or_default().revision;
        own.rev = existing.as_ref().map_or(revision, |entry| entry.create_revision);
        // An existing key belongs to an earlier call, which may hold the lock.
        let candidacy = Candidacy(existing.is_none().then(|| (self.clone(), own.clone(), pending)));
        if existing.is_some_and(|entry| entry.value != value) {
            self.proclaim(ProclaimRequest { leader: Some(own.clone()), value }).await?;
        }
        Ok((own, candidacy))
    }

    /// Changes the leader's value.
    pub async fn proclaim(&self, request: ProclaimRequest) -> Result<HeaderOnly> {
        let own = request.leader.ok_or_else(no_leader_key)?;
        let response = self.if_created_at(&own, put(&own, request.value)).await?;
        match response.succeeded {
            true => Ok(HeaderOnly { header: response.header }),
            false => Err(Error::new(Code::Unknown, "election: not leader")),
        }
    }

    /// Gives up the leadership.
    pub async fn resign(&self, request: ResignRequest) -> Result<HeaderOnly> {
        let own = request.leader.ok_or_else(no_leader_key)?;
        let delete = DeleteRangeRequest { key: own.key.clone(), ..Default::default() };
        Ok(HeaderOnly { header: self.if_created_at(&own, delete.into()).await?.header })
    }

    /// Returns the leader's key and value.
    pub async fn leader(&self, request: LeaderRequest) -> Result<LeaderResponse> {
        let mut found = self.range(candidates(&request.name, SortOrder::ASCEND, 1)).await?;
        let kv = found.kvs.pop().ok_or_else(|| Error::new(Code::Unknown, "election: no leader"))?;
        Ok(LeaderResponse { header: found.header, kv: Some(kv) })
    }

    /// Streams each leader's values.
    pub async fn observe(
        self: Arc<Self>,
        request: LeaderRequest,
    ) -> Result<Messages<LeaderResponse>> {
        let terms = stream::repeat(request.name).then(move |name| self.clone().next_term(name));
        Ok(terms.try_flatten().boxed())
    }

    /// Waits for a leader, and returns its values until its key is deleted.
    async fn next_term(self: Arc<Self>, name: Bytes) -> Result<Messages<LeaderResponse>> {
        let oldest = candidates(&name, SortOrder::ASCEND, 1);
        let (header, kv) = loop {
            let mut found = self.patient_range(&oldest).await?;
            if let Some(kv) = found.kvs.pop() {
                break (found.header, kv);
            }
            let all = vec![(oldest.key.clone(), oldest.range_end.clone())];
            self.changes_after(&found.header, all).try_next().await?;
        };
        let changes = self.changes_after(&header, vec![(kv.key.clone(), Bytes::new())]);
        let values = changes.map_ok(|WatchResponse { header, events, canceled, .. }| {
            let values = events.into_iter().map(move |event| {
                let value = LeaderResponse { header: header.clone(), kv: event.kv };
                (event.kind == EventType::PUT).then_some(value)
            });
            stream::iter(values.chain(canceled.then_some(None)).map(Ok))
        });
        let later = values.try_flatten().scan((), |(), it| std::future::ready(it.transpose()));
        Ok(stream::iter([Ok(LeaderResponse { header, kv: Some(kv) })]).chain(later).boxed())
    }

    /// Runs an operation if the key was created at the given revision, and reads it otherwise.
    async fn if_created_at(&self, own: &LeaderKey, operation: RequestOp) -> Result<TxnResponse> {
        let (key, target) = (own.key.clone(), CompareTarget::CREATE);
        let read = RangeRequest { key: key.clone(), ..RangeRequest::default() };
        let compare = vec![Compare { key, target, create_revision: own.rev, ..Compare::default() }];
        self.txn(TxnRequest { compare, success: vec![operation], failure: vec![read.into()] }).await
    }

    /// Watches keys and their `range_end`s after a response's revision.
    fn changes_after(
        self: &Arc<Self>,
        header: &Option<ResponseHeader>,
        ranges: Vec<(Bytes, Bytes)>,
    ) -> Messages<WatchResponse> {
        let start_revision = header.as_ref().map_or(0, |header| header.revision) + 1;
        let requests = stream::iter(ranges).map(move |(key, range_end)| {
            let create =
                WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
            Ok(WatchRequest { create_request: Some(create), ..WatchRequest::default() })
        });
        let responses = self.clone().watch(requests.boxed());
        let changes = responses.try_filter_map(async |it| match (it.created, it.canceled) {
            (true, true) => Err(Error::TOO_MANY_REQUESTS),
            (created, _) => Ok((!created).then_some(it)),
        });
        changes.boxed()
    }
}

pub(crate) fn candidate_keys(name: &[u8]) -> KeyRange {
    KeyRange::prefix([name, b"/"].concat())
}

/// Returns a request for the oldest or the newest candidates.
fn candidates(name: &[u8], sort_order: i32, limit: i64) -> RangeRequest {
    let KeyRange { start: key, end } = candidate_keys(name);
    let (range_end, sort_target) = (end.unwrap_or_default(), SortTarget::CREATE);
    RangeRequest { key, range_end, limit, sort_order, sort_target, ..RangeRequest::default() }
}

fn put(own: &LeaderKey, value: Bytes) -> RequestOp {
    PutRequest { key: own.key.clone(), value, lease: own.lease, ..PutRequest::default() }.into()
}

fn no_leader_key() -> Error {
    Error::new(Code::Unknown, r#""leader" field must be provided"#)
}
