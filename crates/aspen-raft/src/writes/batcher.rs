//! Task that batches waiting proposals into log entries and answers their callers.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::Instant;
use aspen_core::runtime::memory::Permit;
use aspen_core::{GroupId, NotLeader, Rejection, Reply, WriteError, WriteFailure, runtime};
use aspen_storage::state::apply::log_batch::EntrySection;
use futures_util::FutureExt;
use futures_util::stream::{FuturesUnordered, StreamExt};
use openraft::errors::{ClientWriteError, ForwardReason, ForwardToLeader, RaftError};
use tokio::sync::{mpsc, oneshot};

use crate::adapter::types::{EncodedBatch, Replies, TypeConfig};
use crate::flow::throttle;
use crate::leases::clock::LeaseKeeper;
use crate::leases::ttl_clock;
use crate::pacer::Pacer;
use crate::replica::Replica;
use crate::writes::entry_timelines::EntryTimelines;
use crate::writes::entry_times::EntryTimes;
use crate::writes::proposer::{WriteResults, encode_batch, not_applied};
use crate::writes::waiting_proposals::WaitingProposals;

/// How long a fresh leader may take to be confirmed by a quorum before proposals are refused.
const LEASE_WAIT: Duration = Duration::from_secs(1);

/// How often a proposal to a fresh leader is tried again.
const LEASE_RETRY: Duration = Duration::from_millis(10);

/// How long the finish of a committed transaction is deferred for other proposals to share its
/// entry. Longer saves more entries; shorter shows the transaction sooner to `Stale` reads, and to
/// reads that meet its locks at a follower. Its client may have held it for 5 ms already.
const FINISH_DELAY: Duration = Duration::from_millis(15);

/// How many entries are in flight without pacing, whatever their size.
const EAGER_ENTRIES: usize = 4;

/// No further entry is proposed while the eager ones and this many bytes are in flight.
const ENTRY_WINDOW_BYTES: usize = 32 * 1024 * 1024;

/// An entry of this size gains little from waiting for those in flight.
const FILLED_PROPOSALS: usize = 32;
const FILLED_BYTES: usize = 64 * 1024;

/// How long after the last entry a partly filled one starts anyway, as when a link has just become
/// slow.
const FILL_TIME_MAX: Duration = Duration::from_millis(100);

/// A caller that waits for a batch, and the number of replies for it.
struct BatchCaller {
    count: usize,
    answer: oneshot::Sender<WriteResults>,
    _permit: Permit,
}

/// The size of an entry, or of several.
#[derive(Clone, Copy, Default)]
struct EntrySize {
    calls: usize,
    count: usize,
    len_bytes: usize,
}

impl EntrySize {
    fn of(waiting: &WaitingProposals) -> Self {
        Self { calls: 1, count: waiting.count(), len_bytes: waiting.len_bytes }
    }

    fn plus(self, other: Self) -> Self {
        Self {
            calls: self.calls + other.calls,
            count: self.count + other.count,
            len_bytes: self.len_bytes + other.len_bytes,
        }
    }

    fn minus(self, part: Self) -> Self {
        Self {
            calls: self.calls - part.calls,
            count: self.count - part.count,
            len_bytes: self.len_bytes - part.len_bytes,
        }
    }
}

/// Batches, submits, answers.
pub(crate) struct Batcher {
    replica: Arc<Replica>,
    /// Taken from the queue, but not by an entry yet. Their permits bound them.
    held: VecDeque<WaitingProposals>,
    held_size: EntrySize,
    in_flight_size: EntrySize,
    /// Until when the only held call waits for another to share its entry.
    deferred_until: Option<Instant>,
    entry_times: EntryTimes,
    /// When the last batch was gathered.
    gathered_at: Instant,
}

impl Batcher {
    pub(crate) fn new(replica: Arc<Replica>) -> Self {
        let (held, held_size, in_flight_size, deferred_until, entry_times) = Default::default();
        let gathered_at = runtime::now();
        Self { replica, held, held_size, in_flight_size, deferred_until, entry_times, gathered_at }
    }

    /// Runs until every sender of the queue is dropped, and all proposals are answered.
    pub(crate) async fn run(
        mut self,
        leases: Arc<LeaseKeeper>,
        mut queue: mpsc::Receiver<WaitingProposals>,
    ) {
        let replica = self.replica.clone();
        let mut entries = FuturesUnordered::new();
        let mut pacer = Pacer::new(EAGER_ENTRIES, replica.options.batches_in_flight_max);
        let mut is_open = true;
        while is_open || !self.held.is_empty() || !entries.is_empty() {
            let (in_flight, deferred_until) = (entries.len(), self.deferred_until);
            debug_assert!(in_flight > 0 || self.in_flight_size.count == 0);
            debug_assert!(deferred_until.is_none() || self.held.len() == 1);
            let has_room =
                in_flight < EAGER_ENTRIES || self.in_flight_size.len_bytes < ENTRY_WINDOW_BYTES;
            let start = async {
                if let Some(until) = self.fills_until().filter(|until| runtime::now() < *until) {
                    runtime::sleep_until(until).await;
                }
                replica.throttle.ready(in_flight).await;
                pacer.start(in_flight).await;
            };
            let end_of_deferral = async {
                let Some(until) = deferred_until else { return std::future::pending().await };
                let patience = until.saturating_duration_since(runtime::now());
                let _ = runtime::timeout(patience, replica.lock_contended.notified()).await;
            };
            tokio::select! {
                biased;
                Some((size, began)) = entries.next() => self.note_finished(size, began),
                waiting = queue.recv(), if is_open => match waiting {
                    Some(waiting) => self.hold(waiting, &mut queue),
                    None => is_open = false,
                },
                () = end_of_deferral => self.deferred_until = None,
                () = start, if !self.held.is_empty() && deferred_until.is_none() && has_room => {
                    let Some((batch, size)) = self.gather() else { continue };
                    let began = self.gathered_at;
                    let finished = move |is_applied: bool| (size, is_applied.then_some(began));
                    entries.push(carry_out(leases.clone(), batch).map(finished));
                }
            }
        }
    }

    /// Holds `first`, and all that is queued behind it.
    fn hold(&mut self, first: WaitingProposals, queue: &mut mpsc::Receiver<WaitingProposals>) {
        let may_defer = first.is_deferrable() && !self.replica.watch_interest.is_anywhere();
        for waiting in [first].into_iter().chain(std::iter::from_fn(|| queue.try_recv().ok())) {
            self.held_size = self.held_size.plus(EntrySize::of(&waiting));
            self.held.push_back(waiting);
        }
        let is_deferred = may_defer && self.held.len() == 1;
        self.deferred_until = is_deferred.then(|| runtime::now() + FINISH_DELAY);
    }

    /// Takes the size of an entry, and when it began unless it has failed.
    fn note_finished(&mut self, size: EntrySize, began: Option<Instant>) {
        self.in_flight_size = self.in_flight_size.minus(size);
        if let Some(began) = began {
            self.entry_times.add(runtime::elapsed(began), runtime::now());
        }
    }

    /// Returns until when the next entry waits for those in flight, to fill up meanwhile.
    fn fills_until(&self) -> Option<Instant> {
        let (held, all) = (self.held_size, self.held_size.plus(self.in_flight_size));
        let filled = FILLED_PROPOSALS.min(self.replica.options.batch_proposals_max);
        let waits = self.in_flight_size.calls > 0
            && held.count < filled
            && held.len_bytes < FILLED_BYTES
            && self.replica.group != GroupId::META
            && self.entry_times.should_wait(
                all.calls,
                all.count,
                self.replica.saturation.shortage(),
            );
        waits.then(|| self.gathered_at + FILL_TIME_MAX)
    }

    fn take(&mut self) -> Option<WaitingProposals> {
        let waiting = self.held.pop_front()?;
        self.held_size = self.held_size.minus(EntrySize::of(&waiting));
        Some(waiting)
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
    fn gather(&mut self) -> Option<(Vec<WaitingProposals>, EntrySize)> {
        let first = self.take().and_then(|first| self.refuse_if_overdue(first))?;
        let (options, pause) = (&self.replica.options, self.replica.throttle.pause());
        if let Some((follower, until)) = pause.follower {
            let waited = until.saturating_duration_since(first.queued_at.max(self.gathered_at));
            self.replica.counters.slowdowns.count_follower(follower, waited);
        }
        self.gathered_at = runtime::now();
        let count_max = options.batch_proposals_max;
        let bytes_max = options.batch_bytes_max.min(pause.entry_bytes.unwrap_or(usize::MAX));
        let (mut size, mut batch) = (EntrySize::of(&first), vec![first]);
        while !runtime::buggify("raft-batch-alone")
            && let Some(larger) = self.held.front().map(|next| size.plus(EntrySize::of(next)))
            && larger.count <= count_max
            && larger.len_bytes <= bytes_max
        {
            size = larger;
            batch.extend(self.take());
        }
        self.in_flight_size = self.in_flight_size.plus(size);
        Some((batch, size))
    }
}

/// Replicates one batch and answers every caller that waits for it. Returns whether it was applied.
async fn carry_out(leases: Arc<LeaseKeeper>, batch: Vec<WaitingProposals>) -> bool {
    let replica = &*leases.replica;
    let (mut proposals, mut timelines) = (Vec::new(), Vec::new());
    let mut callers = Vec::with_capacity(batch.len());
    for waiting in batch {
        let count = waiting.count();
        proposals.extend(waiting.proposals);
        timelines.extend(waiting.timeline);
        callers.push(BatchCaller { count, answer: waiting.answer, _permit: waiting.permit });
    }
    proposals.extend(ttl_clock::start_of_ttls(&leases, &proposals));
    // For each of the entry's replies, the position of the proposal that it answers.
    let mut positions = Vec::from_iter(0..proposals.len());
    positions.sort_by_key(|position| EntrySection::of(&proposals[*position]));
    let replies = match encode_batch(proposals) {
        Ok(batch) => {
            throttle::charge(replica, batch.bytes.len());
            let batch = EncodedBatch { timelines: EntryTimelines::new(timelines), ..batch };
            replicate(replica, batch).await.and_then(|replies| reorder(replies, positions))
        }
        Err(error) => Err(error),
    };
    if replies.as_ref().is_ok_and(|replies| replies.0.iter().any(is_refused_by_lock)) {
        replica.lock_contended.notify_one();
    }
    let is_applied = replies.is_ok();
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
    is_applied
}

fn is_refused_by_lock(reply: &Reply) -> bool {
    matches!(reply, Reply::Rejected(Rejection::LockHeld(_)))
}

/// Moves each reply to the position of its proposal.
fn reorder(Replies(replies): Replies, positions: Vec<usize>) -> Result<Replies, WriteError> {
    if replies.len() != positions.len() {
        let detail = format!("{} replies to {} proposals", replies.len(), positions.len());
        return Err(WriteError::maybe_applied(WriteFailure::Bug(detail)));
    }
    if positions.is_sorted() {
        return Ok(Replies(replies));
    }
    let mut placed = Vec::from_iter(positions.into_iter().zip(replies));
    placed.sort_by_key(|(position, _)| *position);
    Ok(Replies(placed.into_iter().map(|(_, reply)| reply).collect()))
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
/// hold up the rest of a client's batch.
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
