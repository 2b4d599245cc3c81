//! Retries of one request: the order of nodes, the pauses, and the end.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::progress::Progress;
use aspen_core::runtime::{self, Backoff, Instant};
use aspen_core::{EndpointKey, GroupId, NodeId, NotLeader};
use aspen_net::{CallError, PeerAddress};

use crate::error::closed_reason;
use crate::retry::backoff::backoff;
use crate::retry::deadline::Deadline;
use crate::routing::routes::Affinity;
use crate::shared::Shared;

/// How many nodes are asked before the next pause; it keeps an outage of a large cluster from
/// becoming a flood of attempts.
const ROUND_PEERS_MAX: usize = 8;

/// Large requests and pages get extra time at 1 MiB/s, for the node's work and for channels that
/// report no progress.
const SLOW_LINK_BYTES_PER_MS: usize = 1024;

/// An attempt that ends this long after the deadline was a bulk transfer, which may outlast it. The
/// deadline then restarts a few times, or a change of leader would end a backup or a restore.
const OVERTIME_MIN: Duration = Duration::from_secs(5);
const RESTARTS_MAX: u32 = 3;

/// A node that takes longer to answer is slow.
pub(crate) const SLOW_ANSWER: Duration = Duration::from_millis(250);

/// How long a request is retried while nodes answer that they are unavailable: longer than a
/// failover with default timeouts, which a caller should not notice. The followers wait for the
/// dead leader's lease (3 s) and then for their election timeout (1.5 to 3 s). A cluster that has
/// no quorum for longer than that is better reported than waited for.
pub(crate) const UNAVAILABLE_RETRY_TIME: Duration = Duration::from_secs(8);

/// The same while nodes answer that their disk is full. Only a change of leader could help, to a
/// node with more room, and it would be there already; space is not freed within a request.
pub(crate) const DISK_FULL_RETRY_TIME: Duration = Duration::from_secs(1);

const _: () = assert!(DISK_FULL_RETRY_TIME.as_millis() < UNAVAILABLE_RETRY_TIME.as_millis());

/// The retry state of one request. Every known peer is asked at most once a round, the leader
/// first; between rounds there is a growing pause and a refresh of the routing table.
pub(crate) struct Attempts<'a> {
    shared: &'a Arc<Shared>,
    group: GroupId,
    affinity: Affinity,
    deadline: Deadline,
    tried: BTreeSet<EndpointKey>,
    backoff: Backoff,
    pause_first: bool,
    /// Whether the next attempt goes to a healthy leader, whatever the affinity.
    leader_first: bool,
    restarts: u32,
    last_failure: Option<String>,
    /// The last answer, if it was a redirect: the leader that it named, and its text.
    redirect: Option<(NodeId, String)>,
    unavailable: Option<Unavailable>,
}

/// The answers of nodes that could not serve the request at all.
struct Unavailable {
    /// When the first of them answered.
    since: Instant,
    /// The reason that the last of them gave.
    reason: String,
}

impl<'a> Attempts<'a> {
    pub(crate) fn new(
        shared: &'a Arc<Shared>,
        group: GroupId,
        affinity: Affinity,
        deadline: Deadline,
    ) -> Self {
        shared.refresh_if_old();
        Self {
            shared,
            group,
            affinity,
            deadline,
            tried: BTreeSet::new(),
            backoff: backoff(&shared.options),
            pause_first: false,
            leader_first: false,
            restarts: 0,
            last_failure: None,
            redirect: None,
            unavailable: None,
        }
    }

    /// The next peer to ask; `None` once the deadline has passed or the client was closed.
    pub(crate) async fn next(&mut self) -> Option<Arc<PeerAddress>> {
        loop {
            if self.deadline.has_passed() || self.shared.is_closed() {
                return None;
            }
            if std::mem::take(&mut self.leader_first)
                && let Some(leader) = self.shared.routes.healthy_leader(self.group)
            {
                self.tried.insert(leader.endpoint);
                return Some(leader);
            }
            if !self.pause_first
                && self.tried.len() < ROUND_PEERS_MAX
                && let Some(peer) = self.shared.routes.pick(self.group, self.affinity, &self.tried)
            {
                self.tried.insert(peer.endpoint);
                return Some(peer);
            }
            self.pause().await;
        }
    }

    async fn pause(&mut self) {
        self.pause_first = false;
        self.tried.clear();
        self.shared.refresh_soon();
        runtime::sleep(self.backoff.pause().min(self.deadline.remaining())).await;
    }

    /// See [`Deadline::progress`].
    pub(crate) fn progress(&self) -> Progress {
        self.deadline.progress()
    }

    /// Restarts the deadline if a bulk transfer has outlasted it.
    pub(crate) fn allow_for_transfer(&mut self) {
        if self.restarts < RESTARTS_MAX && self.deadline.restart_if_overdue(OVERTIME_MIN) {
            self.restarts += 1;
        }
    }

    /// The timeout of the next attempt, whose request or answer has up to so many bytes.
    pub(crate) fn timeout(&self, bytes: usize) -> Duration {
        let transfer = Duration::from_millis((bytes / SLOW_LINK_BYTES_PER_MS) as u64);
        (self.shared.options.attempt_timeout() + transfer).min(self.deadline.remaining())
    }

    /// The same for a read or a write. A slow node gets twice the time, or else every attempt might
    /// end just before its answer, and only add to the node's load.
    pub(crate) fn timeout_at(&self, peer: &PeerAddress, bytes: usize) -> Duration {
        let timeout = self.timeout(bytes);
        if self.shared.routes.is_slow(peer.endpoint) {
            (2 * timeout).min(self.remaining())
        } else {
            timeout
        }
    }

    /// Waits for a call that any replica can answer. Returns `None` if the peer is slow and another
    /// one is not known to be. If all are slow, the leader is asked after a third of the `timeout`:
    /// a sick node would not be leading. An answer that has begun to arrive is waited for.
    pub(crate) async fn unless_slow<T>(
        &mut self,
        peer: &PeerAddress,
        timeout: Duration,
        progress: &Progress,
        call: impl Future<Output = T>,
    ) -> Option<T> {
        let mut call = pin!(call);
        if let Ok(result) = runtime::timeout(SLOW_ANSWER, &mut call).await {
            return Some(result);
        }
        let routes = &self.shared.routes;
        routes.slow(peer.endpoint);
        if progress.last().is_none() && routes.has_healthy(self.group, &self.tried) {
            return None;
        }
        let result = runtime::timeout(timeout / 3, &mut call).await.ok();
        if result.is_none() {
            if progress.last().is_some() {
                return Some(call.await);
            }
            self.tried.clear();
            self.prefer_leader();
        }
        result
    }

    pub(crate) fn affinity(&self) -> Affinity {
        self.affinity
    }

    /// The time left until the deadline.
    pub(crate) fn remaining(&self) -> Duration {
        self.deadline.remaining()
    }

    /// Notes that the peer answered as a leader.
    pub(crate) fn answered(&self, peer: &PeerAddress) {
        self.shared.routes.answered(self.group, peer.endpoint);
    }

    /// Notes that the call itself failed: other peers are asked first from then on.
    pub(crate) fn call_failed(&mut self, peer: &PeerAddress, error: &CallError) {
        self.shared.routes.call_failed(self.group, peer.endpoint, error);
        self.shared.refresh_soon();
        // An attempt that the deadline has cut short says less than the one before it.
        if self.last_failure.is_none() || !self.remaining().is_zero() {
            self.last_failure = Some(self.shared.routes.describe_failure(peer, error));
        }
    }

    /// Notes that the peer does not lead; the next attempt follows its hint.
    pub(crate) fn not_leader(&mut self, peer: &PeerAddress, error: &NotLeader) {
        self.shared.routes.not_leader(peer.endpoint, error);
        self.redirect = error.leader.map(|leader| (leader, error.to_string()));
        if error.leader.is_none() {
            self.shared.refresh_soon();
        }
        self.last_failure = Some(error.to_string());
    }

    /// Notes that the peer cannot serve the request; another may.
    pub(crate) fn try_another(&mut self, error: &impl ToString) {
        self.redirect = None;
        self.last_failure = Some(error.to_string());
    }

    /// Notes that the peer reports the group as unavailable. Returns whether that may pass soon: it
    /// does when nodes restart or elect a leader, and then another attempt is better than an error.
    pub(crate) fn unavailable(&mut self, error: &impl ToString, retry_time: Duration) -> bool {
        let (now, reason) = (runtime::now(), error.to_string());
        let since = self.unavailable.as_ref().map_or(now, |earlier| earlier.since);
        self.unavailable = Some(Unavailable { since, reason });
        self.try_another(error);
        now.duration_since(since) < retry_time
    }

    /// Whether the request has failed because nodes reported that they are unavailable. Later
    /// failures do not change that, since they say less: the deadline cuts the last attempt off.
    pub(crate) fn was_unavailable(&self) -> bool {
        self.unavailable.is_some() && !self.shared.is_closed()
    }

    /// Notes that the group cannot serve the request: another node would not help, a pause may.
    pub(crate) fn pause_before_next(&mut self, error: &impl ToString) {
        self.pause_first = true;
        self.try_another(error);
    }

    /// Sends the first attempt to the leader, unless that is slow or suspect.
    pub(crate) fn begin_with_leader(&mut self) {
        self.leader_first = true;
    }

    /// Asks the leader first from then on.
    pub(crate) fn prefer_leader(&mut self) {
        self.affinity = Affinity::Leader;
    }

    /// Whether every peer of this round has been asked.
    pub(crate) fn round_is_over(&self) -> bool {
        self.tried.len() >= ROUND_PEERS_MAX
            || self.shared.routes.pick(self.group, self.affinity, &self.tried).is_none()
    }

    /// The reason why [`Attempts::next`] gave up.
    pub(crate) fn describe_end(&self) -> String {
        if self.shared.is_closed() {
            return closed_reason();
        }
        let unavailable = self.unavailable.as_ref().map(|it| it.reason.as_str());
        // A redirect does not say why the request failed at the leader.
        let at_leader = self.redirect.as_ref().and_then(|(leader, redirect)| {
            let failure = self.shared.routes.recent_failure(*leader)?;
            Some(format!("{failure}; another node answered: {redirect}"))
        });
        self.deadline
            .describe(unavailable.or(at_leader.as_deref()).or(self.last_failure.as_deref()))
    }
}
