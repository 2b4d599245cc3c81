//! Watch session of one client: its watches, and the polls that ask for their changes.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use aspen_core::runtime::memory::{OutOfMemory, RequestMemory};
use aspen_core::runtime::{self, Elapsed, Instant, watch};
use aspen_core::{
    InvalidRequest, KeyRange, Revision, WATCH_SESSION_WATCHES_MAX, WATCH_WAIT_MS_MAX, WatchAdd,
    WatchError, WatchId, WatchPoll, WatchPollError, WatchPosition, WatchReply,
};
use aspen_raft::Group;
use parking_lot::Mutex;
use tokio::sync::{MutexGuard, Notify};

use super::counts::{WatchCounts, too_many};
use super::index::{WatchIndex, Watcher};
use super::reply::{REPLY_BYTES, ReplyBuilder};
use super::round;
use super::sleepers::{Sleeper, Sleepers};

/// How long a poll waits for those before it, once they are due. When one of them is lost, so is
/// the session.
const TURN_TIMEOUT: Duration = Duration::from_secs(5);

/// A session with more watches sleeps on one range that includes them all.
const SLEEPING_RANGES_MAX: usize = 16;

/// A session of one client with one group.
pub(super) struct Session {
    /// The number of the latest poll that arrived.
    latest: AtomicU64,
    /// Polls with a lower number do not wait for changes.
    waits_from: AtomicU64,
    /// Whether a poll that changes no watches lets the earlier ones wait.
    queues: AtomicBool,
    /// Notifies the waiting poll that `waits_from` has changed.
    arrived: Notify,
    /// Notifies polls that arrived too early that another has begun.
    begun: Notify,
    polled: Mutex<Instant>,
    pub(super) counts: WatchCounts,
    state: tokio::sync::Mutex<SessionState>,
}

/// The watches of a session.
pub(super) struct SessionState {
    /// The number of the poll whose turn it is.
    next: u64,
    /// Every watch.
    pub(super) watchers: BTreeMap<WatchId, Watcher>,
    /// The synced watches: those that have come as far as `front`.
    pub(super) synced: WatchIndex,
    /// The position of the synced watches.
    pub(super) front: WatchPosition,
    /// The other watches, with their positions.
    pub(super) unsynced: BTreeMap<WatchId, WatchPosition>,
    counts: WatchCounts,
}

impl Session {
    pub(super) fn new(counts: WatchCounts) -> Self {
        let state = SessionState {
            next: 0,
            watchers: BTreeMap::new(),
            synced: WatchIndex::default(),
            front: WatchPosition::through(Revision::ZERO),
            unsynced: BTreeMap::new(),
            counts: counts.clone(),
        };
        Self {
            latest: AtomicU64::new(0),
            waits_from: AtomicU64::new(0),
            queues: AtomicBool::new(false),
            arrived: Notify::new(),
            begun: Notify::new(),
            polled: Mutex::new(runtime::now()),
            counts,
            state: tokio::sync::Mutex::new(state),
        }
    }

    /// The state, when it is a poll's turn. Polls are answered in the order of their numbers, each
    /// once: the network may reorder or duplicate them, and an answer out of turn would deliver
    /// changes in another order, or lose them.
    async fn turn(
        &self,
        sequence: u64,
        due_in: Duration,
    ) -> Result<MutexGuard<'_, SessionState>, WatchPollError> {
        let in_turn = async {
            loop {
                let begun = self.begun.notified();
                tokio::pin!(begun);
                begun.as_mut().enable();
                let mut state = self.state.lock().await;
                if sequence <= state.next {
                    let is_next = sequence == state.next;
                    state.next += u64::from(is_next);
                    self.begun.notify_waiters();
                    return is_next.then_some(state);
                }
                drop(state);
                begun.await;
            }
        };
        let waited = runtime::timeout(due_in + TURN_TIMEOUT, in_turn).await;
        waited.ok().flatten().ok_or(WatchPollError::UnknownSession)
    }

    /// Whether no poll has arrived for this long.
    pub(super) fn is_idle(&self, now: Instant, limit: Duration) -> bool {
        now.saturating_duration_since(*self.polled.lock()) > limit
    }

    /// Lets polls queue from now on.
    pub(super) fn queue_polls(&self) {
        self.queues.store(true, Ordering::Release);
    }

    /// Ends the polls that wait.
    pub(super) fn close(&self) {
        self.end_polls_before(u64::MAX);
    }

    fn end_polls_before(&self, sequence: u64) {
        self.waits_from.fetch_max(sequence, Ordering::AcqRel);
        self.arrived.notify_waiters();
    }

    /// Answers a poll.
    pub(super) async fn poll(
        &self,
        group: &Group,
        sleepers: &Sleepers,
        poll: WatchPoll,
    ) -> Result<WatchReply, WatchPollError> {
        *self.polled.lock() = runtime::now();
        let _listener = group.listen();
        self.latest.fetch_max(poll.sequence, Ordering::AcqRel);
        let wait = Duration::from_millis(poll.wait_ms.min(WATCH_WAIT_MS_MAX));
        let deadline = runtime::now() + wait;
        let is_plain = poll.add.is_empty() && poll.remove.is_empty() && !wait.is_zero();
        let mut state = if is_plain && self.queues.load(Ordering::Acquire) {
            self.turn(poll.sequence, wait).await?
        } else {
            self.end_polls_before(poll.sequence);
            self.turn(poll.sequence, Duration::ZERO).await?
        };
        let mut reply = ReplyBuilder::default();
        poll.remove.iter().for_each(|id| state.remove(*id));
        state.add_all(group, poll.add, &mut reply).await?;
        let mut quiet = true;
        loop {
            let revisions = group.state().revisions();
            let later = self.arrived.notified();
            tokio::pin!(later);
            later.as_mut().enable();
            let (front, newest) = (state.front.clone(), group.state().revision());
            run_round(group, &mut state, &mut reply).await?;
            debug_assert!(state.unsynced.keys().all(|id| state.watchers.contains_key(id)));
            if !reply.is_empty() || poll.sequence < self.waits_from.load(Ordering::Acquire) {
                break;
            }
            let left = deadline.saturating_duration_since(runtime::now());
            if front < state.front && state.front.complete() < newest && !left.is_zero() {
                // The round reached its limits among changes that nobody watches.
                tokio::task::yield_now().await;
                continue;
            }
            let moved = state.wait(group, sleepers, revisions, later, left).await;
            quiet &= group.state().revision() == newest;
            match moved {
                Ok(true) => quiet = false,
                Ok(false) => break,
                // Without any change, this replica may be cut off. Then this read fails, and the
                // client goes to another node. Of several queued polls, only the last one checks.
                Err(Elapsed) if quiet && self.latest.load(Ordering::Acquire) == poll.sequence => {
                    group.read_revision().await?;
                    break;
                }
                Err(Elapsed) => break,
            }
        }
        *self.polled.lock() = runtime::now();
        Ok(reply.finish(state.front.clone()))
    }
}

impl SessionState {
    /// Waits for a change that may concern a watch, and then returns `true`, or for `later`.
    async fn wait(
        &mut self,
        group: &Group,
        sleepers: &Sleepers,
        mut revisions: watch::Receiver<Revision>,
        later: impl Future<Output = ()>,
        limit: Duration,
    ) -> Result<bool, Elapsed> {
        let sleeper = sleepers.add(self.sleeping_ranges(), &self.front);
        let moved = async {
            match &sleeper {
                Some(sleeper) => sleeper.sleep(group).await,
                None => revisions.changed().await.is_ok(),
            }
        };
        let first = async {
            tokio::select! {
                biased;
                () = later => false,
                is_open = moved => is_open,
            }
        };
        let moved = runtime::timeout(limit, first).await;
        if let Some(through) = sleeper.as_ref().map(Sleeper::unchanged_through) {
            self.front = through.max(self.front.clone());
        }
        moved
    }

    /// Returns no ranges while a watch is unsynced, because that waits for a revision.
    fn sleeping_ranges(&self) -> Vec<KeyRange> {
        match self.watchers.len() {
            _ if !self.unsynced.is_empty() => Vec::new(),
            ..=SLEEPING_RANGES_MAX => self.watchers.values().map(|it| it.range.clone()).collect(),
            _ => Vec::from_iter(self.synced.hull()),
        }
    }

    async fn add_all(
        &mut self,
        group: &Group,
        adds: Vec<WatchAdd>,
        reply: &mut ReplyBuilder,
    ) -> Result<(), WatchPollError> {
        if self.watchers.is_empty() {
            self.front = WatchPosition::through(group.state().revision());
        }
        debug_assert_eq!(self.synced.hull().is_some(), self.unsynced.len() < self.watchers.len());
        // One read for all: changes from before the poll was sent are not delivered.
        let fresh = match adds.iter().any(|add| add.after.is_none()) {
            true => group.read_revision().await?,
            false => Revision::ZERO,
        };
        adds.into_iter().for_each(|add| self.add(add, fresh, reply));
        Ok(())
    }

    /// Begins a watch, or ends it with the error for which it cannot begin.
    fn add(&mut self, add: WatchAdd, fresh: Revision, reply: &mut ReplyBuilder) {
        if self.watchers.contains_key(&add.id) || add.range.is_empty() {
            let detail = "a watch needs a unique id and a non-empty range";
            return reply.end(add.id, WatchError::Invalid(InvalidRequest::new(detail)));
        }
        if self.watchers.len() >= WATCH_SESSION_WATCHES_MAX {
            let (name, limit) = ("WATCH_SESSION_WATCHES_MAX", WATCH_SESSION_WATCHES_MAX);
            return reply.end(add.id, too_many(name, limit));
        }
        if let Err(error) = self.counts.add() {
            return reply.end(add.id, error);
        }
        let WatchAdd { id, range, filter, previous, after } = add;
        self.watchers.insert(id, Watcher { range, filter, previous });
        self.unsynced.insert(id, WatchPosition::through(after.unwrap_or(fresh)));
    }

    /// Ends a watch; nothing happens when it has ended.
    pub(super) fn remove(&mut self, id: WatchId) {
        let Some(watcher) = self.watchers.remove(&id) else { return };
        self.counts.remove(1);
        if self.unsynced.remove(&id).is_none() {
            self.synced.remove(id, &watcher.range);
        }
    }
}

impl Drop for SessionState {
    fn drop(&mut self) {
        self.counts.remove(self.watchers.len());
    }
}

/// Collects events. Only so many polls do that at a time, until their replies have memory.
async fn run_round(
    group: &Group,
    state: &mut SessionState,
    reply: &mut ReplyBuilder,
) -> Result<(), WatchPollError> {
    let Some(memory) = RequestMemory::current() else {
        return round::run(group, state, reply).await;
    };
    let turn = memory.account().watch_rounds.take_soon(2 * REPLY_BYTES).await;
    let _turn = turn.map_err(|_| aspen_core::ReadError::from(OutOfMemory))?;
    round::run(group, state, reply).await?;
    memory.cover(reply.bytes()).await;
    Ok(())
}
