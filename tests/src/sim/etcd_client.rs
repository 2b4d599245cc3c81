//! A store whose every call is an etcd request to the gateway of a random node.
//!
//! The request runs in that node's process, and so shares its crashes, pauses and partitions.

mod watch;

use std::sync::Arc;
use std::time::Duration;

use aspen_core::{
    Compare, CompareOperator, CompareTarget, Consistency, Cursor, InvalidRequest, Key, KeyRange,
    KeyValue, KeyValueStore, LeaseGrant, LeaseId, LeaseRevocation, LeaseStatus, Leases, NodeId,
    Operation, OperationResult, Pins, ReadError, ReadReply, ReadRequest, Rejection, Revision,
    ScanPage, ScanRequest, ShardId, TransactionOutcome, WriteCommand, WriteError, WriteFailure,
    runtime,
};
use aspen_etcd::proto::{self, LeaseRef, PutRequest, RangeRequest, RequestOp, TxnRequest};
use aspen_etcd::{Code, Error, Gateway};
use async_trait::async_trait;
use futures_util::stream::{self, StreamExt, TryStreamExt};
use madsim::runtime::Handle;

use super::cluster::SimCluster;
use crate::workload::SeededRandom;

pub(crate) struct EtcdClient {
    pub(crate) cluster: Arc<SimCluster>,
    pub(crate) random: SeededRandom,
    /// The only gateway to use. Its calls then wait for the auth policy, as the listener's do.
    pub(crate) gateway: Option<NodeId>,
}

impl EtcdClient {
    async fn call<T: Send + 'static, F: Future<Output = Result<T, Error>> + Send + 'static>(
        &self,
        request: impl FnOnce(Arc<Gateway>) -> F,
    ) -> Result<T, Error> {
        runtime::sleep(Duration::from_millis(1)).await;
        let mut machines = self.cluster.living();
        machines.retain(|machine| self.gateway.is_none_or(|node| node == machine.node));
        let machine = self.random.pick(&machines).filter(|machine| machine.composed().is_some());
        let found = machine
            .and_then(|it| it.gateway.lock().upgrade().zip(Handle::current().get_node(it.cell)));
        let (gateway, node) = found.ok_or_else(|| Error::new(Code::Unavailable, "it is down"))?;
        let timeout = Duration::from_millis(self.cluster.setup.client.request_timeout_ms);
        let (authorizing, request) = (self.gateway.map(|_| gateway.clone()), request(gateway));
        let serving = async move {
            if let Some(gateway) = authorizing {
                gateway.auth_status(proto::Empty {}).await?;
            }
            request.await
        };
        let answer = runtime::timeout(timeout, node.spawn(serving)).await;
        answer.ok().and_then(Result::ok).ok_or(Error::TIMED_OUT)?
    }

    async fn operation(&self, operation: Operation) -> Result<RequestOp, WriteError> {
        let (key, value, lease) = match operation {
            Operation::Put { key, value, lease } => (key, value, lease),
            Operation::PutTtl { key, value, ttl_ms } => {
                (key, value, Some(self.grant(None, ttl_ms).await?.lease))
            }
            Operation::Get { key } => return Ok(get(key, Consistency::Linearizable)),
            Operation::Delete { key } => {
                let key = key.into();
                return Ok(proto::DeleteRangeRequest { key, ..Default::default() }.into());
            }
            other => return Err(untranslated(other).into()),
        };
        let (key, value, lease) = (key.into(), value.into(), lease.map_or(0, |it| id(it).id));
        Ok(PutRequest { key, value, lease, prev_kv: true, ..PutRequest::default() }.into())
    }
}

fn untranslated(what: impl std::fmt::Debug) -> InvalidRequest {
    InvalidRequest::new(format!("the simulated etcd client cannot send {what:?}"))
}

fn id(lease: LeaseId) -> LeaseRef {
    LeaseRef { id: lease.get().cast_signed() }
}

fn revision(header: Option<proto::ResponseHeader>) -> Revision {
    Revision::new(header.unwrap_or_default().revision.cast_unsigned())
}

fn entry(entry: proto::KeyValue) -> KeyValue {
    entry.try_into().expect("the gateway returns what it has stored")
}

fn read_at(consistency: Consistency) -> RangeRequest {
    let revision = if let Consistency::AtRevision(at) = consistency { at.get() as i64 } else { 0 };
    let serializable = consistency == Consistency::Stale;
    RangeRequest { revision, serializable, ..RangeRequest::default() }
}

fn revision_read(consistency: Consistency, header: Option<proto::ResponseHeader>) -> Revision {
    if let Consistency::AtRevision(at) = consistency { at } else { revision(header) }
}

fn get(key: Key, consistency: Consistency) -> RequestOp {
    RangeRequest { key: key.into(), ..read_at(consistency) }.into()
}

fn compare(Compare { key, target, operator }: Compare) -> Result<proto::Compare, InvalidRequest> {
    let absent = proto::Compare { key: key.into(), ..proto::Compare::default() };
    match (target, operator) {
        (CompareTarget::Version(0), CompareOperator::Equal) => Ok(absent),
        (CompareTarget::Value(it), CompareOperator::Equal) => {
            Ok(proto::Compare { target: proto::CompareTarget::VALUE, value: it.into(), ..absent })
        }
        other => Err(untranslated(other)),
    }
}

fn result(response: proto::ResponseOp) -> OperationResult {
    if let Some(mut found) = response.response_range {
        return OperationResult::Get(found.kvs.pop().map(entry));
    }
    let Some(put) = response.response_put else {
        let count = response.response_delete_range.unwrap_or_default().deleted.cast_unsigned();
        return OperationResult::Deleted { count };
    };
    let updated = put.prev_kv.map(entry).map(|it| (it.version + 1, it.create_revision));
    let (version, create_revision) = updated.unwrap_or((1, revision(put.header)));
    OperationResult::Put { version, create_revision }
}

fn is_refusal(error: &Error) -> bool {
    matches!(error.code(), Code::Unavailable | Code::ResourceExhausted)
}

fn read_failed(error: Error) -> ReadError {
    let detail = error.to_string();
    if is_refusal(&error) { ReadError::Unavailable(detail) } else { ReadError::Bug(detail) }
}

/// The checkers hold the gateway to its promise: only a timeout leaves the outcome open.
fn write_failed(error: Error) -> WriteError {
    let detail = error.to_string();
    match error {
        _ if error == Error::TIMED_OUT => WriteError::maybe_applied(WriteFailure::Timeout(detail)),
        _ if error == Error::LEASE_NOT_FOUND => {
            WriteError::not_applied(Rejection::NoSuchLease { lease: LeaseId::UNCHOSEN })
        }
        _ if is_refusal(&error) => WriteError::not_applied(WriteFailure::Unavailable(detail)),
        _ => WriteError::not_applied(WriteFailure::Bug(detail)),
    }
}

#[async_trait]
impl KeyValueStore for EtcdClient {
    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        let success = request.keys.into_iter().map(|key| get(key, request.consistency)).collect();
        let txn = TxnRequest { success, ..TxnRequest::default() };
        let read = self.call(|it| async move { it.txn(txn).await }).await.map_err(read_failed)?;
        let found = read.responses.into_iter().map(|it| it.response_range?.kvs.pop().map(entry));
        let revision = revision_read(request.consistency, read.header);
        Ok(ReadReply { revision, values: found.collect() })
    }

    async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        let (rest, consistency) = (request.remaining_range(), request.effective_consistency());
        let (key, range_end) = (rest.start, rest.end.unwrap_or("\0".into()));
        let range =
            RangeRequest { key, range_end, limit: request.limit.into(), ..read_at(consistency) };
        let page = match (self.call(|it| async move { it.range(range).await }).await, consistency) {
            (Err(error), Consistency::AtRevision(requested)) if error == Error::COMPACTED => {
                return Err(ReadError::Compacted { requested, horizon: requested.next() });
            }
            (page, _) => page.map_err(read_failed)?,
        };
        let entries: Vec<_> = page.kvs.into_iter().map(entry).collect();
        let revision = revision_read(consistency, page.header);
        let last = entries.last().filter(|_| page.more);
        let cursor = last.map(|last| Cursor::new(revision, last.key.clone()));
        Ok(ScanPage { revision, count: entries.len() as u64, entries, cursor })
    }

    async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError> {
        let (transaction, mut txn) = (command.into_transaction()?, TxnRequest::default());
        if !transaction.read_conflicts.is_empty() {
            return Err(untranslated(transaction.read_conflicts).into());
        }
        txn.compare = transaction.compares.into_iter().map(compare).collect::<Result<_, _>>()?;
        for operation in transaction.success {
            txn.success.push(self.operation(operation).await?);
        }
        for operation in transaction.failure {
            txn.failure.push(self.operation(operation).await?);
        }
        let done = self.call(|it| async move { it.txn(txn).await }).await.map_err(write_failed)?;
        let (revision, results) = (revision(done.header), done.responses.into_iter().map(result));
        Ok(TransactionOutcome { revision, succeeded: done.succeeded, results: results.collect() })
    }

    fn sole_shard(&self, _: &KeyRange) -> Option<ShardId> {
        Some(ShardId::new(0))
    }
}

#[async_trait]
impl Leases for EtcdClient {
    async fn grant(&self, lease: Option<LeaseId>, ttl_ms: u64) -> Result<LeaseGrant, WriteError> {
        let (ttl, id) = (ttl_ms.div_ceil(1_000).cast_signed(), lease.map_or(0, |it| id(it).id));
        let request = proto::LeaseGrantRequest { ttl, id };
        let granted = self.call(|it| async move { it.lease_grant(request).await }).await;
        let proto::LeaseResponse { id, ttl, .. } = granted.map_err(write_failed)?;
        Ok(LeaseGrant { lease: LeaseId::new(id as u64), ttl_ms: ttl as u64 * 1_000 })
    }

    async fn keep_alive(&self, leases: Vec<LeaseId>) -> Result<Vec<Option<u64>>, ReadError> {
        let requests = stream::iter(leases).map(|lease| Ok(id(lease))).boxed();
        let ttl_ms = |kept: proto::LeaseResponse| (kept.ttl > 0).then_some(kept.ttl as u64 * 1_000);
        let kept = self.call(|it| it.lease_keep_alive(requests).map_ok(ttl_ms).try_collect());
        kept.await.map_err(read_failed)
    }

    /// etcd does not report the number of keys.
    async fn revoke(&self, lease: LeaseId) -> Result<LeaseRevocation, WriteError> {
        let revoked = self.call(|it| async move { it.lease_revoke(id(lease)).await }).await;
        Ok(LeaseRevocation { revision: revision(revoked.map_err(write_failed)?.header), keys: 0 })
    }

    async fn time_to_live(&self, _: LeaseId, _: bool) -> Result<Option<LeaseStatus>, ReadError> {
        Err(untranslated("time_to_live").into())
    }

    async fn list(&self) -> Result<Vec<LeaseId>, ReadError> {
        Err(untranslated("list").into())
    }
}

#[async_trait]
impl Pins for EtcdClient {
    async fn pin(&self, _: LeaseId, _: Option<Revision>) -> Result<Revision, WriteError> {
        Err(untranslated("pin").into())
    }
}
