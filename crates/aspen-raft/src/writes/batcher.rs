//! Task that batches waiting proposals into log entries and answers their callers.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::Instant;
use aspen_core::{GroupId, NotLeader, Rejection, Reply, WriteError, WriteFailure, runtime};
use aspen_storage::state::apply::{ExtendedCommand, ExtendedProposal};
use futures_util::FutureExt;
use futures_util::stream::{FuturesUnordered, StreamExt};
use openraft::errors::{ClientWriteError, ForwardReason, ForwardToLeader, RaftError};
use tokio::sync::{mpsc, oneshot};

use crate::adapter::types::{EncodedBatch, Replies, TypeConfig};
use crate::flow::throttle;
use crate::pacer::Pacer;
use crate::replica::Replica;
use crate::writes::entry_timelines::EntryTimelines;
use crate::writes::in_flight::InFlightPermit;
use crate::writes::proposer::{WriteResults, encode_batch, not_applied};
use crate::writes::waiting_proposals::WaitingProposals;

/// How long a fresh leader may take to be confirmed by a quorum before proposals are refused.
const LEASE_WAIT: Duration = Duration::from_secs(1);

/// How often a proposal to a fresh leader is tried again.
const LEASE_RETRY: Duration = Duration::from_millis(10);

/// How long the finish of a committed transaction is deferred for other proposals to share its
/// entry. Longer saves more entries; shorter shows the transaction sooner to `Stale` reads, and to
/// reads that meet its locks at a follower.
const FINISH_DELAY: Duration = Duration::from_millis(20);

/// How many entries are in flight without pacing, whatever their size.
const EAGER_ENTRIES: usize = 4;

/// No further entry is proposed while the eager ones and this many bytes are in flight.
const ENTRY_WINDOW_BYTES: usize = 32 * 1024 * 1024;

/// An entry of this size gains little from waiting for the node's next round.
const FILLED_PROPOSALS: usize = 64;
const FILLED_BYTES: usize = 64 * 1024;

/// A group whose entries make no progress for this long stays out of the node's rounds.
const STALL_TIME: Duration = Duration::from_secs(1);

/// A caller that waits for a batch, and the number of replies for it.
struct BatchCaller {
    count: usize,
    answer: oneshot::Sender<WriteResults>,
    _permit: InFlightPermit,
}

/// Batches, submits, answers. It runs until every [`mpsc::Sender`] is dropped.
pub(crate) struct Batcher {
    replica: Arc<Replica>,
    queue: mpsc::Receiver<WaitingProposals>,
    /// Taken from the queue, but not by a batch yet.
    held: Option<WaitingProposals>,
    /// Deferred until then, for others to share its entry.
    deferred: Option<(WaitingProposals, Instant)>,
    /// When the last batch was gathered.
    gathered_at: Instant,
}

impl Batcher {
    pub(crate) fn new(replica: Arc<Replica>, queue: mpsc::Receiver<WaitingProposals>) -> Self {
        Self { replica, queue, held: None, deferred: None, gathered_at: runtime::now() }
    }

    pub(crate) async fn run(mut self) {
        let replica = self.replica.clone();
        let mut under_way = FuturesUnordered::new();
        let mut under_way_bytes = 0;
        let mut pacer = Pacer::new(EAGER_ENTRIES, self.replica.options.batches_in_flight_max);
        let mut next = None::<WaitingProposals>;
        let mut progressed_at = runtime::now();
        loop {
            let has_room = under_way.len() < EAGER_ENTRIES || under_way_bytes < ENTRY_WINDOW_BYTES;
            let in_flight = under_way.len();
            debug_assert!(in_flight > 0 || under_way_bytes == 0);
            let paced = next.as_ref().filter(|first| {
                let is_stalled = in_flight > 0 && first.queued_at > progressed_at + STALL_TIME;
                !is_stalled && self.gains_from_waiting(first)
            });
            let queued_at = paced.map(|first| first.queued_at);
            let start = async {
                replica.throttle.ready(in_flight).await;
                let place = match queued_at {
                    Some(queued_at) => replica.rounds.join(queued_at).await,
                    None => None,
                };
                pacer.start(in_flight).await;
                place
            };
            tokio::select! {
                biased;
                Some(len_bytes) = under_way.next() => {
                    under_way_bytes -= len_bytes;
                    progressed_at = runtime::now();
                }
                first = self.first(), if next.is_none() => match first {
                    Some(first) => next = Some(first),
                    None => break,
                },
                place = start, if next.is_some() && has_room => {
                    let Some(first) = next.take() else { continue };
                    let Some(first) = self.refuse_if_overdue(first) else { continue };
                    let batch = self.gather(first);
                    let len_bytes: usize = batch.iter().map(|waiting| waiting.len_bytes).sum();
                    under_way_bytes += len_bytes;
                    if in_flight == 0 {
                        progressed_at = self.gathered_at;
                    }
                    under_way.push(carry_out(self.replica.clone(), batch).map(move |()| {
                        drop(place);
                        len_bytes
                    }));
                }
            }
        }
        while under_way.next().await.is_some() {}
    }

    /// Returns whether the entry that begins with `first` is small, and not for the meta group.
    fn gains_from_waiting(&self, first: &WaitingProposals) -> bool {
        let filled = FILLED_PROPOSALS.min(self.replica.options.batch_proposals_max);
        self.replica.group != GroupId::META
            && first.len_bytes < FILLED_BYTES
            && first.count() + self.queue.len() < filled
    }

    /// The first of the next batch. Nothing is lost when the future is dropped.
    async fn first(&mut self) -> Option<WaitingProposals> {
        if self.deferred.is_none() {
            let first = match self.held.take() {
                Some(held) => held,
                None => self.queue.recv().await?,
            };
            if !first.is_deferrable() || self.replica.watch_interest.is_anywhere() {
                return Some(first);
            }
            self.deferred = Some((first, runtime::now() + FINISH_DELAY));
        }
        let (_, until) = self.deferred.as_ref()?;
        debug_assert!(self.held.is_none(), "held proposals would be overwritten");
        tokio::select! {
            biased;
            next = self.queue.recv() => self.held = next,
            () = self.replica.lock_contended.notified() => {}
            () = runtime::sleep_until(*until) => {}
        }
        self.deferred.take().map(|(first, _)| first)
    }

    fn next(&mut self) -> Option<WaitingProposals> {
        self.held.take().or_else(|| self.queue.try_recv().ok())
    }

    /// Refuses proposals that have been throttled for too long. A timeout would leave their outcome
    /// unknown, and their retries would add to the load.
    fn refuse_if_overdue(&self, waiting: WaitingProposals) -> Option<WaitingProposals> {
        let limit = self.replica.options.proposal_timeout() / 5 * 2;
        let is_throttled = self.replica.throttle.pause().entry_bytes.is_some();
        if !is_throttled || runtime::elapsed(waiting.queued_at) < limit {
            return Some(waiting);
        }
        let ms = limit.as_millis();
        let detail = format!("writes arrive faster than they can be stored; waited {ms} ms");
        let results = vec![Err(not_applied(WriteFailure::Overloaded(detail))); waiting.count()];
        let _ = waiting.answer.send(results);
        None
    }

    /// Takes everything that waits, up to the bounds of a batch.
    fn gather(&mut self, first: WaitingProposals) -> Vec<WaitingProposals> {
        let (options, pause) = (&self.replica.options, self.replica.throttle.pause());
        if let Some((follower, until)) = pause.follower {
            let waited = until.saturating_duration_since(first.queued_at.max(self.gathered_at));
            self.replica.counters.slowdowns.count_follower(follower, waited);
        }
        self.gathered_at = runtime::now();
        let count_max = options.batch_proposals_max;
        let bytes_max = options.batch_bytes_max.min(pause.entry_bytes.unwrap_or(usize::MAX));
        let (mut count, mut len_bytes) = (first.count(), first.len_bytes);
        let mut batch = vec![first];
        while !runtime::buggify("raft-batch-alone")
            && let Some(next) = self.next()
        {
            count += next.count();
            len_bytes += next.len_bytes;
            if count > count_max || len_bytes > bytes_max {
                self.held = Some(next);
                break;
            }
            batch.push(next);
        }
        batch
    }
}

/// Replicates one batch and answers every caller that waits for it.
async fn carry_out(replica: Arc<Replica>, mut batch: Vec<WaitingProposals>) {
    // Callers must be in the order of the replies, and those to extended proposals come last.
    // Replicas look for a dispute only at the very end of an entry.
    if batch.iter().any(|waiting| waiting.extended.is_some()) {
        let is_dispute =
            |it: &ExtendedProposal| matches!(it.command, ExtendedCommand::Dispute { .. });
        batch.sort_by_key(|waiting| waiting.extended.as_deref().map(is_dispute));
    }
    let (mut proposals, mut extended, mut timelines) = (Vec::new(), Vec::new(), Vec::new());
    let mut callers = Vec::with_capacity(batch.len());
    for waiting in batch {
        let count = waiting.count();
        debug_assert!(extended.is_empty() || waiting.proposals.is_empty(), "callers out of order");
        proposals.extend(waiting.proposals);
        extended.extend(waiting.extended.map(|proposal| *proposal));
        timelines.extend(waiting.timeline);
        callers.push(BatchCaller { count, answer: waiting.answer, _permit: waiting.permit });
    }
    let expected = proposals.len() + extended.len();
    let replies = match encode_batch(proposals, extended) {
        Ok(batch) => {
            throttle::charge(&replica, batch.bytes.len());
            let batch = EncodedBatch { timelines: EntryTimelines::new(timelines), ..batch };
            replicate(&replica, batch).await.and_then(|replies| check(replies, expected))
        }
        Err(error) => Err(error),
    };
    if replies.as_ref().is_ok_and(|replies| replies.0.iter().any(is_refused_by_lock)) {
        replica.lock_contended.notify_one();
    }
    match replies {
        Ok(Replies(replies)) => {
            let mut replies = replies.into_iter();
            for caller in callers {
                let share = replies.by_ref().take(caller.count).map(Ok).collect();
                // The caller may have gone; its write has happened all the same.
                let _ = caller.answer.send(share);
            }
        }
        Err(error) => {
            for caller in callers {
                let _ = caller.answer.send(vec![Err(error.clone()); caller.count]);
            }
        }
    }
}

fn is_refused_by_lock(reply: &Reply) -> bool {
    matches!(reply, Reply::Rejected(Rejection::LockHeld(_)))
}

fn check(replies: Replies, expected: usize) -> Result<Replies, WriteError> {
    match replies.0.len() {
        actual if actual == expected => Ok(replies),
        actual => {
            let detail = format!("{actual} replies to {expected} proposals");
            Err(WriteError::maybe_applied(WriteFailure::Bug(detail)))
        }
    }
}

/// Replicates a batch. Waits a moment for a leader that no quorum has confirmed yet.
async fn replicate(replica: &Replica, batch: EncodedBatch) -> Result<Replies, WriteError> {
    let give_up = runtime::now() + LEASE_WAIT;
    loop {
        let written = match runtime::planted("apply-twice") {
            #[cfg(madsim)]
            true => crate::planted::write_impatiently(replica, &batch).await,
            _ => replica.raft.client_write(batch.clone()).await,
        };
        let error = match written {
            Ok(response) => return Ok(response.data),
            Err(error) => error,
        };
        let unconfirmed = error
            .forward_to_leader()
            .is_some_and(|forward| forward.reason == ForwardReason::LeaseExpired);
        if !unconfirmed
            || replica.is_stopping()
            || has_lost_quorum(replica)
            || runtime::now() >= give_up
        {
            return Err(write_error(replica, error));
        }
        runtime::sleep(LEASE_RETRY).await;
    }
}

/// Returns whether the leader's lease ran out more than [`LEASE_WAIT`] ago. Waiting would then only
/// hold up the rest of an older client's batch.
fn has_lost_quorum(replica: &Replica) -> bool {
    replica.with_metrics(|metrics| metrics.last_quorum_acked.is_some())
        && !replica.hears_majority(replica.options.lease() + LEASE_WAIT)
}

fn write_error(
    replica: &Replica,
    error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>,
) -> WriteError {
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => match forward.reason {
            ForwardReason::LeaseExpired => {
                not_applied(WriteFailure::Unavailable("no quorum has confirmed this leader".into()))
            }
            _ => WriteError::not_applied(redirect(replica, &forward)),
        },
        RaftError::APIError(ClientWriteError::LogEntryDiscarded(forward)) => {
            WriteError::maybe_applied(redirect(replica, &forward))
        }
        RaftError::APIError(other) => {
            WriteError::maybe_applied(WriteFailure::Bug(other.to_string()))
        }
        RaftError::Fatal(fatal) => {
            WriteError::maybe_applied(WriteFailure::Unavailable(fatal.to_string()))
        }
    }
}

fn redirect(replica: &Replica, forward: &ForwardToLeader<TypeConfig>) -> NotLeader {
    replica.redirect(forward.leader_id, forward.leader_node.as_ref())
}
