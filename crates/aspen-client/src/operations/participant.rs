//! A shard as a participant in transactions over several shards.

use std::collections::BTreeMap;
use std::time::Duration;

use aspen_core::access::KeySet;
use aspen_core::request::backup::GetConsistentRevisions;
use aspen_core::request::commit::{EndTransactions, RenewLocks, TransactionEnd, ValidateNow};
use aspen_core::request::snapshot::{GetReadableRanges, TakeSnapshot};
use aspen_core::request::{Request, RequestError};
use aspen_core::runtime::Instant;
use aspen_core::{
    ClientRequest, ClientResponse, Command, CommitReply, CommitStep, Consistency, ErrorKind,
    KeyRange, KeyValueStore, LoadStep, Participant, PartsReply, PartsRequest, Pins, ReadConflict,
    ReadError, ReadRequest, Reply, Revision, ShardId, TransactionId, Validation, WriteError,
    WriteFailure, runtime,
};
use async_trait::async_trait;
use parking_lot::Mutex;

use crate::ShardClient;
use crate::operations::read::{AttemptTimeout, ReadCall, wrong_answer};
use crate::operations::write::wrong_reply;
use crate::routing::routes::Affinity;
use crate::routing::shards::write_unsent;

/// How long commits do without an optional request before they check again for an upgrade.
const PAUSE_IF_UNSUPPORTED: Duration = Duration::from_secs(30);

/// When the cluster last turned out not to support an optional request.
#[derive(Default)]
pub(crate) struct LastRefusal(Mutex<Option<Instant>>);

impl LastRefusal {
    fn is_recent(&self) -> bool {
        self.0.lock().is_some_and(|refused| runtime::now() < refused + PAUSE_IF_UNSUPPORTED)
    }
}

impl ShardClient {
    /// Makes one attempt at a request. The caller holds locks, and its fallback has retries of its
    /// own.
    async fn try_request<R: Request>(
        &self,
        request: &R,
        last: &LastRefusal,
    ) -> Option<R::Response> {
        let timeout = self.shared.options.attempt_timeout();
        let response = runtime::timeout(timeout, self.shared.request(request)).await.ok()?;
        let note_refusal = |error: RequestError| {
            if error.is_not_enabled() || matches!(if_supported::<()>(Err(error)), Ok(None)) {
                *last.0.lock() = Some(runtime::now());
            }
        };
        response.map_err(note_refusal).ok()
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

    fn can_validate_now(&self) -> bool {
        !self.shared.unlogged_reads_refused.is_recent()
    }

    async fn validate_now(&self, reads: Vec<ReadConflict>) -> Option<Validation> {
        let request = ValidateNow { group: self.group.id, reads };
        self.try_request(&request, &self.shared.unlogged_reads_refused).await?
    }

    async fn end_transactions(&self, ends: Vec<TransactionEnd>) -> bool {
        let (request, last) =
            (EndTransactions { group: self.group.id, ends }, &self.shared.end_lists_refused);
        !last.is_recent() && self.try_request(&request, last).await == Some(true)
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

    async fn snapshot_of_store(
        &self,
        range: &KeyRange,
    ) -> Result<Option<BTreeMap<ShardId, Revision>>, ReadError> {
        let request = GetConsistentRevisions { group: self.group.id, range: range.clone() };
        let failure = match self.shared.request(&request).await {
            Ok(Some(revisions)) => return Ok(Some(revisions.into_iter().collect())),
            Err(error) if error.is_unsupported() || error.kind() == ErrorKind::Denied => {
                return Ok(None);
            }
            Ok(None) => "the number of shards is changing".to_owned(),
            Err(error) => error.to_string(),
        };
        // If the keys have moved, this tells the caller so.
        self.read(ReadRequest { keys: Vec::new(), consistency: Consistency::Linearizable }).await?;
        Err(ReadError::Unavailable(failure))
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
        let taken = if_supported(taken).map_err(write_unsent)?;
        if let Some(Err(WriteError { failure: WriteFailure::Moved(moved), .. })) = &taken {
            self.shared.moved(*moved);
        }
        Ok(taken.transpose()?.map(BTreeMap::from_iter))
    }

    async fn readable_keys(&self) -> Result<Option<KeySet>, ReadError> {
        if !self.shared.has_named_ticket {
            return Ok(Some(KeyRange::all().into()));
        }
        let known = &self.shared.readable_keys;
        if known.get().is_none()
            && let Some(ranges) = if_supported(self.shared.request(&GetReadableRanges).await)?
        {
            known.get_or_init(|| ranges.into_iter().collect());
        }
        Ok(known.get().cloned())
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

/// Returns `None` if the nodes are too old for a request, or a custom channel does not carry it.
fn if_supported<T>(response: Result<T, RequestError>) -> Result<Option<T>, ReadError> {
    match response {
        Ok(response) => Ok(Some(response)),
        Err(error) if error.is_unsupported() || error.kind() == ErrorKind::Invalid => Ok(None),
        Err(error) if error.kind() == ErrorKind::Denied => {
            Err(ReadError::Denied(error.to_string()))
        }
        Err(error) => Err(ReadError::Unavailable(error.to_string())),
    }
}
