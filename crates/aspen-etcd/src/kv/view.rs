//! Evaluation of requests on the state at one revision.
//!
//! This answers reads. It also repeats a committed write on the state that the write saw, which
//! yields the same path and the results that the replicated command leaves out.

use std::collections::BTreeMap;

use aspen_core::etcd::{Condition, Keys};
use aspen_core::runtime::memory::Permit;
use aspen_core::{Key, KeyValue, Revision, Value, runtime};
use futures_util::future::BoxFuture;

use super::Pages;
use super::compile::{self, Operation};
use crate::error::{Error, Result};
use crate::proto::{
    self, DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, RangeRequest,
    ResponseHeader, ResponseOp, TxnRequest, TxnResponse, signed,
};
use crate::{Gateway, ReplicaState};

pub(crate) struct View<'a> {
    pub(super) gateway: &'a Gateway,
    state: ReplicaState,
    /// The writes so far that later operations may read; `None` for a deletion.
    pub(super) written: BTreeMap<Key, Option<KeyValue>>,
    has_changed: bool,
    /// The memory of the results so far.
    pub(super) memory: Permit,
}

impl<'a> View<'a> {
    pub(crate) fn new(gateway: &'a Gateway, state: ReplicaState) -> Self {
        let memory = gateway.memory.empty_permit();
        Self { gateway, state, written: BTreeMap::new(), has_changed: false, memory }
    }

    /// Returns the revision that a request reads.
    pub(crate) fn resolve(&self, revision: i64) -> Result<Revision> {
        match proto::revision(revision) {
            None => Ok(self.state.revision),
            Some(at) if at > self.state.revision => Err(Error::FUTURE_REVISION),
            Some(at) if at <= self.state.horizon => Err(Error::COMPACTED),
            Some(at) => Ok(at),
        }
    }

    /// The header of an operation inside a transaction has only a revision.
    pub(super) fn header(&self) -> Option<ResponseHeader> {
        let revision = signed(self.state.revision) + i64::from(self.has_changed);
        Some(ResponseHeader { revision, ..ResponseHeader::default() })
    }

    pub(super) fn txn<'v>(
        &'v mut self,
        request: &'v TxnRequest,
    ) -> BoxFuture<'v, Result<TxnResponse>> {
        Box::pin(async move {
            let mut succeeded = true;
            for compare in &request.compare {
                succeeded = succeeded && self.holds(compile::condition(compare)?).await?;
            }
            self.branch(request, succeeded, true).await
        })
    }

    async fn holds(&self, condition: Condition) -> Result<bool> {
        let (keys, mut is_empty) = (condition.keys.clone(), true);
        let mut pages = Pages::new(keys, self.state.revision, condition.needs_value());
        while let Some(page) = pages.next(self.gateway, usize::MAX).await? {
            if !page.iter().all(|entry| condition.holds(Some(entry))) {
                return Ok(false);
            }
            is_empty &= page.is_empty();
        }
        Ok(!is_empty || condition.holds(None))
    }

    pub(super) async fn branch(
        &mut self,
        request: &TxnRequest,
        succeeded: bool,
        is_nested: bool,
    ) -> Result<TxnResponse> {
        let operations = if succeeded { &request.success } else { &request.failure };
        let has_reads = is_nested || operations.iter().any(|it| it.request_put.is_none());
        let mut responses = vec![ResponseOp::default(); operations.len()];
        for (index, (operation, to)) in operations.iter().zip(&mut responses).enumerate() {
            let is_followed = is_nested || index + 1 < operations.len();
            match operation.operation()? {
                Operation::Range(it) => to.response_range = Some(self.range(it).await?),
                Operation::Put(it) => to.response_put = Some(self.put(it, has_reads).await?),
                Operation::Delete(it) => {
                    to.response_delete_range = Some(self.delete(it, is_followed).await?)
                }
                Operation::Txn(it) => to.response_txn = Some(self.txn(it).await?),
            }
        }
        Ok(TxnResponse { header: Some(ResponseHeader::default()), succeeded, responses })
    }

    /// Reads the key's previous state only if the response or a later operation needs it.
    pub(super) async fn put(&mut self, request: &PutRequest, is_read: bool) -> Result<PutResponse> {
        self.has_changed = true;
        if !request.prev_kv && !is_read {
            return Ok(PutResponse { header: self.header(), prev_kv: None });
        }
        let key = Key::new(request.key.clone()).map_err(Error::invalid)?;
        let mut lookup = Pages::new(Keys::One(key.clone()), self.state.revision, true);
        let stored = lookup.next(self.gateway, 1).await?.and_then(|mut page| page.pop());
        self.hold(stored.as_ref().map_or(0, KeyValue::len_bytes))?;
        let previous = self.written.remove(&key).unwrap_or_else(|| stored.clone());
        let mod_revision = self.state.revision.next();
        let value = match stored.as_ref().filter(|_| request.ignore_value) {
            Some(kept) => kept.value.clone(),
            None => Value::stored(request.value.clone())?,
        };
        let lease = match request.ignore_lease {
            true => stored.and_then(|kept| kept.lease),
            false => (request.lease != 0).then(|| proto::lease(request.lease)),
        };
        let (version, create_revision) =
            previous.as_ref().map_or((1, mod_revision), |it| (it.version + 1, it.create_revision));
        let entry = KeyValue { key, value, version, create_revision, mod_revision, lease };
        self.written.insert(entry.key.clone(), Some(entry));
        let prev_kv = previous.filter(|_| request.prev_kv).map(Into::into);
        Ok(PutResponse { header: self.header(), prev_kv })
    }

    /// Only counts the keys, unless the response or a later operation needs them.
    pub(super) async fn delete(
        &mut self,
        request: &DeleteRangeRequest,
        is_read: bool,
    ) -> Result<DeleteRangeResponse> {
        let DeleteRangeRequest { key, range_end, prev_kv } = request.clone();
        let count_only = !prev_kv && !is_read && !range_end.is_empty();
        let range = RangeRequest {
            key,
            range_end,
            count_only,
            keys_only: !prev_kv,
            ..RangeRequest::default()
        };
        let found = self.range(&range).await?;
        let keys = found.kvs.iter().flat_map(|entry| Key::new(entry.key.clone()));
        for key in keys.take_while(|_| is_read) {
            self.written.insert(key, None);
            runtime::cooperate().await;
        }
        self.has_changed |= found.count > 0;
        let prev_kvs = if prev_kv { found.kvs } else { Vec::new() };
        Ok(DeleteRangeResponse { header: self.header(), deleted: found.count, prev_kvs })
    }
}
