//! The KV service.

mod compile;
mod counts;
mod range;
mod range_stream;
mod view;

use std::time::Duration;

use aspen_core::etcd::{EtcdCommand, Step, TxnOutcome};
use aspen_core::{Reply, Revision, runtime};
use prost::Message;

use crate::error::{Code, Error, Result};
use crate::gateway::{REQUEST_TIMEOUT, in_time};
use crate::proto::{
    self, CompactionRequest, DeleteRangeRequest, DeleteRangeResponse, HeaderOnly, PutRequest,
    PutResponse, RangeRequest, RangeResponse, TxnRequest, TxnResponse,
};
use crate::{Gateway, ReplicaState};
pub(crate) use counts::CountCache;
pub(crate) use range::Pages;
pub(crate) use view::View;

/// How often a read of the current state starts again because a compaction overtook it.
const READ_ATTEMPTS_MAX: usize = 8;

/// How long a write that deletes a range may take. It can have a million keys.
const RANGE_DELETE_TIMEOUT: Duration = Duration::from_secs(60);

impl Gateway {
    /// Reads a key or a range.
    pub async fn range(&self, request: RangeRequest) -> Result<RangeResponse> {
        compile::check_range(&request)?;
        self.check_alarms(false)?;
        let state = self.prompt_state(request.serializable).await?;
        self.range_from(state, &request).await
    }

    /// Reads for a lock or an election, which waits for a lagging replica to keep its place.
    pub(crate) async fn patient_range(&self, request: &RangeRequest) -> Result<RangeResponse> {
        self.check_alarms(false)?;
        let state = self.read_state(request.serializable).await?;
        self.range_from(state, request).await
    }

    async fn range_from(
        &self,
        mut state: ReplicaState,
        request: &RangeRequest,
    ) -> Result<RangeResponse> {
        let mut attempts = 0;
        loop {
            match View::new(self, state).range(request).await {
                Ok(it) => return Ok(RangeResponse { header: self.header(state.revision), ..it }),
                Err(error) => state = self.retry_at(state, &mut attempts, error).await?,
            }
        }
    }

    /// Sets a key.
    pub async fn put(&self, request: PutRequest) -> Result<PutResponse> {
        // Outside a transaction, etcd reports a missing lease before a missing key.
        let lease = (request.ignore_value && request.lease != 0)
            .then(|| Step::CheckLease(proto::lease(request.lease)));
        let steps = lease.into_iter().chain([compile::put(&request)?]).collect();
        let (outcome, mut view) = self.write(steps, request.encoded_len()).await?;
        let response = view.put(&request, false).await.map_err(result_lost)?;
        Ok(PutResponse { header: self.header(outcome.after), ..response })
    }

    /// Deletes a key or a range.
    pub async fn delete_range(&self, request: DeleteRangeRequest) -> Result<DeleteRangeResponse> {
        let steps = vec![compile::delete(&request)?];
        let (outcome, mut view) = self.write(steps, request.encoded_len()).await?;
        let response = view.delete(&request, false).await.map_err(result_lost)?;
        Ok(DeleteRangeResponse { header: self.header(outcome.after), ..response })
    }

    /// Runs a transaction. One without writes needs no log entry.
    pub async fn txn(&self, request: TxnRequest) -> Result<TxnResponse> {
        let steps = compile::txn(&request, self.options.max_txn_ops)?;
        if steps.iter().any(|step| matches!(step, Step::Put { .. } | Step::Delete(_))) {
            let (outcome, mut view) = self.write(steps, request.encoded_len()).await?;
            let response = view.branch(&request, outcome.succeeded, false).await;
            let header = self.header(outcome.after);
            return Ok(TxnResponse { header, ..response.map_err(result_lost)? });
        }
        self.check_alarms(false)?;
        let (mut state, mut attempts) = (self.prompt_state(is_serializable(&request)).await?, 0);
        loop {
            match View::new(self, state).txn(&request).await {
                Ok(it) => return Ok(TxnResponse { header: self.header(state.revision), ..it }),
                Err(error) => state = self.retry_at(state, &mut attempts, error).await?,
            }
        }
    }

    /// Drops the history before a revision. The space is freed in the background.
    pub async fn compact(&self, request: CompactionRequest) -> Result<HeaderOnly> {
        self.check_alarms(false)?;
        let revision = u64::try_from(request.revision).map_err(|_| Error::COMPACTED)?;
        self.local_state().await?;
        in_time(self.backend.propose(EtcdCommand::Compact(Revision::new(revision)))).await?;
        let state = self.read_state(false).await.map_err(result_lost)?;
        Ok(HeaderOnly { header: self.header(state.revision) })
    }

    /// Commits a transaction, and returns the state that it saw.
    async fn write(&self, steps: Vec<Step>, len_bytes: usize) -> Result<(TxnOutcome, View<'_>)> {
        if len_bytes > self.options.max_request_bytes {
            return Err(Error::TOO_LARGE);
        }
        let command = EtcdCommand::Txn(steps);
        self.check_alarms(command.stored_bytes() > 0)?;
        self.local_state().await?;
        let is_long = command.deletes_range() && self.backend.has_leader();
        let timeout = if is_long { RANGE_DELETE_TIMEOUT } else { REQUEST_TIMEOUT };
        let committing = async {
            let Reply::Transaction(outcome) = self.backend.propose(command).await? else {
                return Err(Error::new(Code::Internal, "unexpected reply to a transaction"));
            };
            self.applied(outcome.revision).await;
            Ok(TxnOutcome::from(outcome))
        };
        let outcome =
            runtime::timeout(timeout, committing).await.map_err(|_| Error::TIMED_OUT)??;
        // The transaction itself has checked the revisions that it reads.
        let seen = ReplicaState { revision: outcome.before, ..ReplicaState::default() };
        Ok((outcome, View::new(self, seen)))
    }

    /// Returns the newer state to read if a compaction has overtaken a read, or else its error.
    async fn retry_at(
        &self,
        read: ReplicaState,
        attempts: &mut usize,
        error: Error,
    ) -> Result<ReplicaState> {
        if error != Error::COMPACTED {
            return Err(error);
        }
        *attempts += 1;
        match self.local_state().await? {
            state if state.horizon <= read.revision => Err(error),
            _ if *attempts >= READ_ATTEMPTS_MAX => Err(Error::TIMED_OUT),
            state => Ok(state),
        }
    }
}

pub(crate) fn is_serializable(request: &TxnRequest) -> bool {
    let mut operations = request.success.iter().chain(&request.failure).peekable();
    operations.peek().is_some()
        && operations.all(|it| it.request_range.as_ref().is_some_and(|range| range.serializable))
}

/// The write has happened, so the client must not get an error that says otherwise.
fn result_lost(error: Error) -> Error {
    tracing::debug!(%error, "cannot read the result of a committed etcd request");
    Error::TIMED_OUT
}
