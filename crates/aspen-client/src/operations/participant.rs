//! A shard as a participant in transactions over several shards.

use std::collections::BTreeMap;

use aspen_core::access::KeySet;
use aspen_core::request::Request;
use aspen_core::request::commit::{EndTransactions, RenewLocks, TransactionEnd, ValidateNow};
use aspen_core::request::snapshot::{GetReadableRanges, TakeSnapshot};
use aspen_core::{
    ClientRequest, ClientResponse, Command, CommitReply, CommitStep, KeyRange, LoadStep,
    Participant, PartsReply, PartsRequest, Pins, ReadConflict, ReadError, Reply, Revision, ShardId,
    TransactionId, Validation, WriteError, WriteFailure, runtime,
};
use async_trait::async_trait;

use crate::ShardClient;
use crate::operations::read::{AttemptTimeout, ReadCall, wrong_answer};
use crate::operations::request::read_error;
use crate::operations::write::wrong_reply;
use crate::routing::routes::Affinity;

impl ShardClient {
    /// Makes one attempt at a request. The caller holds locks, and its fallback has retries of its
    /// own.
    async fn try_request<R: Request>(&self, request: &R) -> Option<R::Response> {
        let timeout = self.shared.options.attempt_timeout();
        runtime::timeout(timeout, self.shared.request(request)).await.ok()?.ok()
    }
}

#[async_trait]
impl Participant for ShardClient {
    async fn commit_step(&self, step: CommitStep) -> Result<CommitReply, WriteError> {
        step.validate()?;
        match self.propose_once(Command::Commit(step)).await? {
            Reply::Commit(reply) => Ok(reply),
            other => Err(WriteError::maybe_applied(wrong_reply("Commit", &other))),
        }
    }

    async fn validate(&self, reads: Vec<ReadConflict>) -> Result<Validation, ReadError> {
        let group = self.group.id;
        let request = ClientRequest::Validate { group, reads };
        let attempt = AttemptTimeout::Answer { bytes: 0 };
        match ReadCall::new(self, Affinity::Leader, request, attempt).run().await? {
            ClientResponse::Validate(result) => result,
            _ => Err(wrong_answer()),
        }
    }

    async fn validate_now(&self, reads: Vec<ReadConflict>) -> Option<Validation> {
        self.try_request(&ValidateNow { group: self.group.id, reads }).await?
    }

    async fn end_transactions(&self, ends: Vec<TransactionEnd>) -> bool {
        self.try_request(&EndTransactions { group: self.group.id, ends }).await == Some(true)
    }

    async fn renew_locks(&self, id: TransactionId) -> bool {
        self.shared.request(&RenewLocks { group: self.group.id, id }).await.is_ok()
    }

    async fn parts(&self, request: PartsRequest) -> Result<PartsReply, ReadError> {
        request.validate()?;
        let group = self.group.id;
        let request = ClientRequest::Parts { group, request };
        let attempt = AttemptTimeout::Answer { bytes: 0 };
        match ReadCall::new(self, Affinity::Leader, request, attempt).run().await? {
            ClientResponse::Parts(result) => result,
            _ => Err(wrong_answer()),
        }
    }

    async fn shared_snapshot(
        &self,
        keys: &KeySet,
        shards: &[ShardId],
    ) -> Result<Option<BTreeMap<ShardId, Revision>>, WriteError> {
        let (shards, ranges) = (shards.to_vec(), keys.ranges().to_vec());
        let request = TakeSnapshot { group: self.group.id, shards, ranges };
        // It may have to wait for a running snapshot before its own.
        let taken = self.shared.request_patiently(&request, 2).await;
        let taken = taken.map_err(|error| WriteError::after_read(read_error(error)))?;
        if let Err(WriteError { failure: WriteFailure::Moved(moved), .. }) = &taken {
            self.shared.moved(*moved);
        }
        Ok(Some(BTreeMap::from_iter(taken?)))
    }

    async fn readable_keys(&self) -> Result<KeySet, ReadError> {
        if !self.shared.has_named_ticket {
            return Ok(KeyRange::all().into());
        }
        if let Some(known) = self.shared.readable_keys.get() {
            return Ok(known.clone());
        }
        let ranges = self.shared.request(&GetReadableRanges).await.map_err(read_error)?;
        Ok(self.shared.readable_keys.get_or_init(|| ranges.into_iter().collect()).clone())
    }

    fn chooses_lease_ids(&self) -> bool {
        self.shared.has_named_ticket
    }

    fn pins(&self) -> Option<&dyn Pins> {
        Some(self)
    }

    async fn load(&self, step: LoadStep) -> Result<bool, WriteError> {
        step.validate()?;
        match self.propose_load(step).await? {
            Reply::Loaded { is_repeated, .. } => Ok(is_repeated),
            other => Err(WriteError::maybe_applied(wrong_reply("Load", &other))),
        }
    }
}
