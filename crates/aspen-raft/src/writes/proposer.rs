//! Entry point for writes, which gathers proposals into log entries.
//!
//! Proposals that wait together share one entry, so that consensus and the sync of the log are paid
//! once for all of them. A few entries may be in flight at once; proposals that come meanwhile
//! gather for the next one. The proposals in flight are counted and bounded: one too many is
//! refused at once, which is cheaper for everyone than a queue that outlives its callers.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::memory::{Budget, Permit};
use aspen_core::runtime::trace::{Stage, Timeline};
use aspen_core::{Proposal, ProposalBatch, Reply, WriteError, WriteFailure, runtime};
use aspen_storage::state::apply::log_batch;
use futures_util::future::join_all;
use tokio::sync::{mpsc, oneshot};

use crate::adapter::types::EncodedBatch;
use crate::leases::clock::LeaseKeeper;
use crate::replica::Replica;
use crate::writes::batcher::Batcher;
use crate::writes::waiting_proposals::{WaitingProposals, proposal_len_bytes};

pub(crate) type WriteResults = Vec<Result<Reply, WriteError>>;

/// Entry point for writes to one group.
pub(crate) struct Proposer {
    replica: Arc<Replica>,
    queue: mpsc::Sender<WaitingProposals>,
    in_flight: Budget,
}

impl Proposer {
    /// Starts the group's batching task; it ends when the proposer is dropped.
    pub(crate) fn start(leases: Arc<LeaseKeeper>) -> Self {
        let replica = leases.replica.clone();
        let in_flight = Budget::new(replica.options.operations_in_flight_max);
        // Every waiting call holds at least one proposal, so the count bounds the queue.
        let (queue, receiver) = mpsc::channel(replica.options.operations_in_flight_max);
        runtime::spawn(Batcher::new(replica.clone()).run(leases, receiver));
        Self { replica, queue, in_flight }
    }

    /// Proposes, and waits for the replies; the same order, one result per proposal.
    ///
    /// A call that is too large for one entry is cut into several. They are submitted in order, but
    /// each succeeds or fails on its own. A call that passes the bound is refused as a whole.
    pub(crate) async fn propose(&self, proposals: Vec<Proposal>) -> WriteResults {
        let began = runtime::now();
        Timeline::enter_current(Stage::Propose);
        let results = self.propose_in_parts(proposals).await;
        self.replica.counters.count_proposals(began, &results);
        results
    }

    async fn propose_in_parts(&self, proposals: Vec<Proposal>) -> WriteResults {
        let total = proposals.len();
        if total == 0 {
            return Vec::new();
        }
        let mut permit = match self.admit(total) {
            Ok(permit) => permit,
            Err(error) => return vec![Err(error); total],
        };
        let options = &self.replica.options;
        let mut parts = in_parts(proposals, options.batch_proposals_max, options.batch_bytes_max);
        if parts.len() == 1
            && let Some(part) = parts.pop()
        {
            return self.submit(part, permit).await;
        }
        let parts = parts.into_iter().map(|part| {
            let share = permit.split(part.len());
            self.submit(part, share)
        });
        join_all(parts).await.into_iter().flatten().collect()
    }

    pub(crate) fn in_flight(&self) -> usize {
        self.in_flight.used()
    }

    /// Waits until every proposal in flight has its answer.
    pub(crate) async fn idle(&self) {
        self.in_flight.idle().await;
    }

    fn admit(&self, count: usize) -> Result<Permit, WriteError> {
        if self.replica.is_stopping() {
            return Err(not_applied(WriteFailure::Unavailable("the node is stopping".into())));
        }
        if !self.replica.is_leader() {
            return Err(WriteError::not_applied(self.replica.not_leader()));
        }
        self.in_flight.try_take(count).map_err(|_| self.overloaded())
    }

    /// Queues at once, whether or not the returned future is ever polled.
    fn submit(
        &self,
        proposals: Vec<Proposal>,
        permit: Permit,
    ) -> impl Future<Output = WriteResults> + Send + '_ {
        let count = proposals.len();
        let (answer, receiver) = oneshot::channel();
        let queued = self.queue.try_send(WaitingProposals::new(proposals, answer, permit));
        async move {
            match queued {
                Ok(()) => self.outcome(receiver, count).await,
                Err(_) => vec![Err(stopped()); count],
            }
        }
    }

    async fn outcome(&self, answer: oneshot::Receiver<WriteResults>, count: usize) -> WriteResults {
        let timeout = self.replica.options.proposal_timeout();
        let impatient = runtime::buggify("raft-proposal-times-out");
        let timeout = if impatient { Duration::from_millis(1) } else { timeout };
        // On a slow link, the caller's retry would queue a second copy behind the first.
        let error = match self.replica.standing.replication.timeout(timeout, answer).await {
            Ok(Ok(results)) => return results,
            Ok(Err(_)) => WriteFailure::Unavailable("the group has stopped".into()),
            Err(_) => {
                let limit = self.replica.options.proposal_timeout_ms;
                WriteFailure::Timeout(format!("no answer within {limit} ms (proposal_timeout_ms)"))
            }
        };
        vec![Err(WriteError::maybe_applied(error)); count]
    }

    fn overloaded(&self) -> WriteError {
        let max = self.in_flight.max();
        let detail = format!("{max} proposals are in flight (operations_in_flight_max)");
        not_applied(WriteFailure::Overloaded(detail))
    }
}

/// Cuts proposals into runs that each fit a batch; one that is too large is a run of its own.
fn in_parts(proposals: Vec<Proposal>, count_max: usize, bytes_max: usize) -> Vec<Vec<Proposal>> {
    let mut parts: Vec<Vec<Proposal>> = Vec::new();
    let mut len_bytes = 0;
    for proposal in proposals {
        let added = proposal_len_bytes(&proposal);
        match parts.last_mut() {
            Some(part) if part.len() < count_max && len_bytes + added <= bytes_max => {
                len_bytes += added;
                part.push(proposal);
            }
            _ => {
                len_bytes = added;
                parts.push(vec![proposal]);
            }
        }
    }
    parts
}

/// The batch as one entry's payload.
pub(crate) fn encode_batch(proposals: Vec<Proposal>) -> Result<EncodedBatch, WriteError> {
    log_batch::encode(ProposalBatch { time_ms: runtime::unix_time_ms(), proposals })
        .map(EncodedBatch::new)
        .map_err(|error| not_applied(WriteFailure::Bug(format!("cannot encode a batch: {error}"))))
}

/// Returns the result of a call with one proposal.
pub(crate) fn only_result(mut results: WriteResults) -> Result<Reply, WriteError> {
    results.pop().ok_or_else(|| WriteError::maybe_applied(WriteFailure::Bug("no reply".into())))?
}

pub(crate) fn not_applied(failure: WriteFailure) -> WriteError {
    WriteError::not_applied(failure)
}

fn stopped() -> WriteError {
    not_applied(WriteFailure::Unavailable("the group has stopped".into()))
}
