//! Watch session with one node: polls, and the distribution of their answers to the feeds.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use aspen_core::request::watch::QueuePolls;
use aspen_core::request::{EncodedRequest, decode_response};
use aspen_core::runtime::progress::Progress;
use aspen_core::runtime::{self, Instant};
use aspen_core::{
    ClientRequest, ClientResponse, Moved, ReadError, Revision, WATCH_SESSION_ADDS_MAX, WatchError,
    WatchId, WatchPoll, WatchPollError, WatchReply,
};
use aspen_net::{CallError, PeerAddress};
use futures_util::stream::FuturesOrdered;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::SemaphorePermit;

use super::feed::Feed;
use super::hub::FeedChanges;
use super::pace;
use super::poll_window::PollWindow;
use crate::ShardClient;
use crate::routing::group::ClientGroup;
use crate::shared::Shared;

/// How long a poll waits at its node when nothing changes, in milliseconds. Longer costs idle
/// watches less; shorter detects sooner that a node is cut off from its cluster.
const POLL_WAIT_MS: u64 = 10_000;

const _: () = assert!(POLL_WAIT_MS <= aspen_core::WATCH_WAIT_MS_MAX);

/// The same for a session with a watch that wants to be told of progress.
const PROGRESS_WAIT_MS: u64 = 1_000;

/// The shortest time between two progress updates while there are changes. Below the wait of a
/// poll, so that every answer without changes brings one.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(PROGRESS_WAIT_MS / 2);

/// How many polls may be in flight beside the queued ones: one waits for changes, and another can
/// add or remove feeds meanwhile.
const POLLS_MAX: usize = 2;

/// How long a new session retries running watches for which the node has no room. A lost session
/// counts towards the node's limits until shortly after its last poll has ended.
const ROOM_WAIT: Duration = Duration::from_millis(3 * POLL_WAIT_MS);
const ROOM_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The end of a session.
pub(super) struct SessionEnd {
    /// Whether the node answered any poll.
    pub(super) served: bool,
    /// An error that another node would not avoid.
    pub(super) fatal: Option<WatchError>,
    /// The refusal of a node without room; another may have some.
    pub(super) refused: Option<WatchError>,
}

/// A feed of the session.
struct ServedFeed {
    feed: Arc<Feed>,
    /// The number of the poll that added it.
    added_by: u64,
    /// Whether it has caught up: its position is that of the session.
    is_caught_up: bool,
}

/// The client's side of a watch session.
struct WatchSession<'a> {
    shared: &'a Arc<Shared>,
    group: &'a ClientGroup,
    peer: &'a Arc<PeerAddress>,
    session: u64,
    /// The number of the next poll.
    sequence: u64,
    /// The number of the next answer.
    answers: u64,
    /// The feeds that the node serves.
    feeds: BTreeMap<WatchId, ServedFeed>,
    /// Feeds that have received only some events of a revision.
    unfinished: BTreeSet<WatchId>,
    /// Feeds whose readers want progress updates.
    progress: BTreeSet<WatchId>,
    /// When they last got one.
    last_progress: Option<Instant>,
    /// The revision up to which the feeds that have caught up are complete.
    position: Revision,
    /// The end of the pause between polls, by which many readers are woken less often.
    paused_until: Option<Instant>,
    window: PollWindow,
    began: Instant,
    /// Feeds that wait for room on the node, and when they are added again.
    deferred: Option<(Instant, Vec<WatchId>)>,
    served: bool,
    refused: Option<WatchError>,
}

struct PollAnswer<'a> {
    result: Result<ClientResponse, CallError>,
    took: Duration,
    /// Present if the poll was queued behind another.
    permit: Option<SemaphorePermit<'a>>,
}

/// Serves the feeds through one node until it fails or none is left.
pub(super) async fn run(shard: &ShardClient, peer: &Arc<PeerAddress>) -> SessionEnd {
    let ShardClient { shared, group } = shard;
    let mut session = WatchSession {
        shared,
        group,
        peer,
        session: runtime::random_u64(),
        sequence: 0,
        answers: 0,
        feeds: BTreeMap::new(),
        unfinished: BTreeSet::new(),
        progress: BTreeSet::new(),
        last_progress: None,
        position: Revision::ZERO,
        paused_until: None,
        window: PollWindow::new(),
        began: runtime::now(),
        deferred: None,
        served: false,
        refused: None,
    };
    let fatal = session.serve().await.err();
    for ServedFeed { feed, is_caught_up, .. } in session.feeds.values() {
        feed.was_served.fetch_or(session.served, Ordering::AcqRel);
        let mut log = feed.log.lock();
        log.rewind();
        if *is_caught_up {
            log.advance(session.position);
        }
    }
    SessionEnd { served: session.served, fatal, refused: session.refused }
}

impl<'a> WatchSession<'a> {
    /// Polls until the session ends; with an error only when another node would not avoid it.
    async fn serve(&mut self) -> Result<(), WatchError> {
        let shared = self.shared;
        let (mut polls, mut queued) = (FuturesOrdered::new(), 0);
        let mut queueing = pin!(self.ask_to_queue().fuse());
        loop {
            let retry = self.retry_deferred();
            let has_changes = (self.served || polls.is_empty()) && self.group.hub.has_changes();
            let pause = self.pause();
            let is_due = has_changes || (polls.is_empty() && pause.is_none());
            let pause_ends = pause.unwrap_or_else(runtime::now);
            let has_room = polls.len() - queued < POLLS_MAX;
            if has_room && is_due {
                let FeedChanges { add, remove } =
                    self.group.hub.take_changes(WATCH_SESSION_ADDS_MAX);
                self.update_feeds(&add, &remove);
                if self.feeds.is_empty() && polls.is_empty() && retry.is_none() {
                    return Ok(());
                }
                // If the changes were withdrawn, an empty poll would only block the next ones.
                if polls.is_empty() || !add.is_empty() || !remove.is_empty() {
                    polls.push_back(self.poll(&add, remove, None));
                }
                continue;
            }
            while polls.len() < self.window.size()
                && pause.is_none()
                && !self.feeds.is_empty()
                && let Ok(permit) = shared.queued_polls.try_acquire()
            {
                polls.push_back(self.poll(&[], Vec::new(), Some(permit)));
                queued += 1;
            }
            tokio::select! {
                biased;
                took = &mut queueing, if self.window.wants_queue() => {
                    took.into_iter().for_each(|took| self.window.enable_queue(took));
                }
                Some(answer) = polls.next() => {
                    queued -= usize::from(answer.permit.is_some());
                    if !self.answered(answer)? {
                        return Ok(());
                    }
                }
                () = self.group.hub.changed(), if has_room && self.served => {}
                () = runtime::sleep_until(pause_ends), if polls.is_empty() => {}
                () = runtime::sleep_until(retry.unwrap_or(pause_ends)), if retry.is_some() => {}
            }
            if shared.is_closed() {
                return Ok(());
            }
        }
    }

    /// Asks the node to queue polls. Returns how long that took, or `None` if it did not agree.
    fn ask_to_queue(&self) -> impl Future<Output = Option<Duration>> + use<'a> {
        let (shared, peer) = (self.shared, self.peer);
        let request = QueuePolls { group: self.group.id, session: self.session };
        async move {
            let (request, began) = (EncodedRequest::new(&request).ok()?, runtime::now());
            let response =
                shared.channel.call(peer, request.into(), shared.options.attempt_timeout());
            decode_response::<QueuePolls>(response.await.ok()?)
                .ok()?
                .then(|| runtime::elapsed(began))
        }
    }

    /// The end of the pause between polls, if one is running.
    fn pause(&mut self) -> Option<Instant> {
        self.paused_until = self.paused_until.filter(|until| runtime::now() < *until);
        self.paused_until
    }

    /// Adds the deferred feeds again if they are due. Otherwise, returns when they will be.
    fn retry_deferred(&mut self) -> Option<Instant> {
        if let Some((_, ids)) = self.deferred.take_if(|(due, _)| *due <= runtime::now()) {
            self.group.hub.add_again(ids);
        }
        self.deferred.as_ref().map(|(due, _)| *due)
    }

    /// Handles a feed that the node has ended.
    fn end_or_defer(&mut self, id: WatchId, error: WatchError) {
        let Some(ServedFeed { feed, .. }) = self.feeds.get(&id) else { return };
        let now = runtime::now();
        let may_wait = feed.was_served.load(Ordering::Acquire) && now < self.began + ROOM_WAIT;
        if may_wait && matches!(error, WatchError::TooMany { .. }) {
            self.deferred.get_or_insert((now + ROOM_RETRY_INTERVAL, Vec::new())).1.push(id);
        } else {
            self.group.hub.end(feed, error);
        }
        self.remove(id);
    }

    /// Adds and removes feeds.
    fn update_feeds(&mut self, add: &[Arc<Feed>], remove: &[WatchId]) {
        remove.iter().for_each(|id| self.remove(*id));
        for feed in add {
            if feed.wants_progress() {
                self.progress.insert(feed.id);
            }
            let (feed, added_by) = (feed.clone(), self.sequence);
            self.feeds.insert(feed.id, ServedFeed { feed, added_by, is_caught_up: false });
        }
    }

    fn remove(&mut self, id: WatchId) {
        self.feeds.remove(&id);
        self.progress.remove(&id);
        self.unfinished.remove(&id);
    }

    /// Sends a poll.
    fn poll(
        &mut self,
        add: &[Arc<Feed>],
        remove: Vec<WatchId>,
        permit: Option<SemaphorePermit<'a>>,
    ) -> impl Future<Output = PollAnswer<'a>> + use<'a> {
        let add = add.iter().map(|feed| feed.to_add()).collect();
        let (session, sequence) = (self.session, self.sequence);
        self.sequence += 1;
        let wait_ms = if self.progress.is_empty() { POLL_WAIT_MS } else { PROGRESS_WAIT_MS };
        let poll = WatchPoll { session, sequence, add, remove, wait_ms };
        let request = ClientRequest::Watch { group: self.group.id, poll };
        let timeout = Duration::from_millis(POLL_WAIT_MS) + self.shared.options.attempt_timeout();
        let (shared, peer, began) = (self.shared, self.peer, runtime::now());
        async move {
            let result =
                Progress::default().scope(shared.channel.call(peer, request, timeout)).await;
            PollAnswer { result, took: runtime::elapsed(began), permit }
        }
    }

    /// Handles an answer; `false` ends the session.
    fn answered(&mut self, answer: PollAnswer<'_>) -> Result<bool, WatchError> {
        debug_assert!(self.answers < self.sequence, "an answer without a poll");
        let poll = self.answers;
        self.answers += 1;
        let error = match answer.result {
            Ok(ClientResponse::Watch(Ok(reply))) => {
                self.served = true;
                let bytes = reply.events.iter().map(|watched| watched.event.len_bytes()).sum();
                self.window.record(answer.took, bytes);
                self.distribute(reply);
                return Ok(true);
            }
            Ok(ClientResponse::Watch(Err(error))) => error,
            Ok(_) => return Err(WatchError::Bug("unexpected response type".to_owned())),
            Err(CallError::Denied(detail)) => return Err(WatchError::Denied(detail)),
            Err(error) => {
                tracing::debug!(%error, "a watch poll got no answer");
                self.shared.routes.call_failed(self.group.id, self.peer.endpoint, &error);
                self.shared.refresh_soon();
                return Ok(false);
            }
        };
        tracing::debug!(%error, "a watch session ended");
        match error {
            WatchPollError::Read(ReadError::Denied(detail)) => Err(WatchError::Denied(detail)),
            WatchPollError::Read(ReadError::Invalid(error)) => Err(WatchError::Invalid(error)),
            WatchPollError::Read(ReadError::Corrupt(detail)) => Err(WatchError::Corrupt(detail)),
            WatchPollError::Read(ReadError::Compacted { requested, horizon }) => {
                Err(WatchError::Compacted { requested: requested.next(), oldest: horizon.next() })
            }
            WatchPollError::Read(ReadError::Moved(moved)) => {
                self.shared.moved(moved);
                self.end_moved(poll, moved);
                Ok(false)
            }
            WatchPollError::Read(ReadError::NotLeader(hint)) => {
                self.shared.routes.not_leader(self.peer.endpoint, &hint);
                Ok(false)
            }
            WatchPollError::TooMany { name, limit } => {
                self.refused = Some(WatchError::TooMany { name, limit });
                Ok(false)
            }
            WatchPollError::UnknownSession | WatchPollError::Read(_) => Ok(false),
        }
    }

    /// Ends feeds whose keys are in other shards since. A node says so when it has told everything
    /// to all feeds of a poll, or because a feed was to begin with it: then nothing is known of the
    /// others.
    fn end_moved(&mut self, poll: u64, moved: Moved) {
        let polled = self.feeds.values().filter(|served| served.added_by <= poll);
        let polled: Vec<Arc<Feed>> = polled.map(|served| served.feed.clone()).collect();
        let (unstarted, started): (Vec<_>, Vec<_>) =
            polled.into_iter().partition(|feed| feed.log.lock().start().is_none());
        let ended = if unstarted.is_empty() { started } else { unstarted };
        for feed in ended {
            let position = self.feeds.get(&feed.id).filter(|served| served.is_caught_up);
            let position = position.map(|_| self.position);
            // What came of the last revision is all of it.
            let last = feed.log.lock().unfinished().max(position);
            if let Some(last) = last {
                self.complete(feed.id, last);
            }
            if self.feeds.contains_key(&feed.id) {
                self.group.hub.end(&feed, WatchError::Moved(moved));
                self.remove(feed.id);
            }
        }
    }

    /// Distributes the events of a reply to the feeds, and wakes their readers.
    fn distribute(&mut self, reply: WatchReply) {
        debug_assert!(self.unfinished.iter().all(|id| self.feeds.contains_key(id)));
        let mut touched = std::mem::take(&mut self.unfinished);
        let (changes, mut woken) = (reply.events.len(), 0);
        for watched in reply.events {
            let Some(set) = reply.sets.get(watched.set as usize) else { continue };
            for ServedFeed { feed, .. } in set.0.iter().filter_map(|id| self.feeds.get(id)) {
                feed.log.lock().push(watched.event.clone());
                touched.insert(feed.id);
            }
        }
        reply.ended.into_iter().for_each(|(id, error)| self.end_or_defer(id, error));
        for progress in reply.alone {
            touched.remove(&progress.id);
            if let Some(served) = self.feeds.get_mut(&progress.id) {
                served.is_caught_up = progress.joins;
                served.feed.log.lock().set_live(progress.joins);
                woken += self.complete(progress.id, progress.position.complete());
            }
        }
        self.position = reply.through.complete();
        self.add_progress(&mut touched);
        for id in touched {
            if self.feeds.get(&id).is_some_and(|served| served.is_caught_up) {
                woken += self.complete(id, self.position);
            }
        }
        self.paused_until = pace::pause(woken, changes).map(|pause| runtime::now() + pause);
    }

    /// Adds the feeds that want a progress update, when one is due.
    fn add_progress(&mut self, touched: &mut BTreeSet<WatchId>) {
        let now = runtime::now();
        let last = self.last_progress;
        if last.is_none_or(|last| now.saturating_duration_since(last) >= PROGRESS_INTERVAL) {
            self.last_progress = Some(now);
            touched.extend(&self.progress);
        }
    }

    /// Notes that a feed has received everything up to a revision. Returns how many of its readers
    /// have something new to take.
    fn complete(&mut self, id: WatchId, revision: Revision) -> usize {
        let Some(ServedFeed { feed, .. }) = self.feeds.get(&id) else { return 0 };
        let feed = feed.clone();
        let completed = feed.log.lock().complete(revision, feed.wants_progress());
        feed.changed.notify_waiters();
        if completed.is_unfinished {
            self.unfinished.insert(id);
        }
        if completed.is_retired {
            self.remove(id);
            self.group.hub.retire(&feed);
        }
        completed.woken
    }
}
