//! Background refresh of the routing table.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_core::{ClientRequest, ClientResponse, ControlRequest, ControlResponse, GroupId};
use futures_util::FutureExt;
use futures_util::future::{Either, Fuse, FusedFuture, select};
use parking_lot::Mutex;

use crate::routing::routes::Affinity;
use crate::shared::Shared;

/// How many nodes one refresh asks before it gives up; the next failure starts another.
const REFRESH_PEERS_MAX: usize = 5;

/// A healthy node waits a second for a sick one before it returns the status.
pub(crate) const STATUS_TIMEOUT_MIN: Duration = Duration::from_secs(2);

/// The shortest time between two refreshes: many requests that fail together cause one.
const REFRESH_INTERVAL_MIN: Duration = Duration::from_millis(200);

/// How often a client that knows fewer than [`PEERS_ENOUGH`] nodes looks for more. If those that it
/// knows fail before it has heard of others, it cannot find the cluster again.
const REFRESH_WITH_FEW_PEERS: Duration = Duration::from_secs(2);
const PEERS_ENOUGH: usize = 3;

/// Limits refreshes to one at a time, with a minimum interval.
#[derive(Debug, Default)]
pub(crate) struct RefreshGate {
    state: Mutex<GateState>,
    is_periodic: AtomicBool,
}

#[derive(Debug, Default)]
struct GateState {
    running: bool,
    last_start: Option<Instant>,
}

/// Refreshes the table of a client that only waits, on a watch for instance, until it is dropped.
async fn refresh_periodically(shared: Weak<Shared>) {
    // While this runs, a small cluster is known not to have grown.
    let mut growth = pin!(Fuse::terminated());
    loop {
        let mut pause = pin!(runtime::sleep(REFRESH_WITH_FEW_PEERS));
        if let Either::Left(_) = select(&mut growth, &mut pause).await {
            pause.await;
        }
        let Some(shared) = shared.upgrade().filter(|shared| !shared.is_closed()) else { return };
        let known = shared.routes.peer_count();
        let may_have_grown = known < PEERS_ENOUGH && growth.is_terminated();
        match may_have_grown || shared.clock.has_jumped() {
            true => shared.refresh_when(REFRESH_WITH_FEW_PEERS / 2),
            false => shared.refresh_if_old(),
        }
        if may_have_grown && let Some(peer) = shared.routes.any_peer(&BTreeSet::new()) {
            let channel = Arc::clone(&shared.channel);
            growth.set(async move { channel.await_more_members(&peer, known).await }.fuse());
        }
    }
}

impl RefreshGate {
    /// Whether the caller is to refresh: no refresh runs, and the last one began at least `age`
    /// ago.
    fn try_start(&self, age: Duration) -> bool {
        let now = runtime::now();
        let mut state = self.state.lock();
        let due = state.last_start.is_none_or(|last| now.duration_since(last) >= age);
        if state.running || !due {
            return false;
        }
        *state = GateState { running: true, last_start: Some(now) };
        true
    }

    fn finish(&self) {
        self.state.lock().running = false;
    }
}

impl Shared {
    /// Refreshes soon after a failure.
    pub(crate) fn refresh_soon(self: &Arc<Self>) {
        self.refresh_when(REFRESH_INTERVAL_MIN);
    }

    /// Refreshes the routing table when it is older than `refresh_ms`.
    pub(crate) fn refresh_if_old(self: &Arc<Self>) {
        self.refresh_when(Duration::from_millis(self.options.refresh_ms));
    }

    fn refresh_when(self: &Arc<Self>, age: Duration) {
        if self.is_closed() || !self.refresh.try_start(age) {
            return;
        }
        if !self.refresh.is_periodic.swap(true, Ordering::Relaxed) {
            runtime::spawn(refresh_periodically(Arc::downgrade(self)));
        }
        let shared = self.clone();
        runtime::spawn(async move {
            shared.refresh_once().await;
            shared.refresh.finish();
        });
    }

    /// Asks peers in turn for the cluster's status until one answers.
    async fn refresh_once(&self) {
        let mut tried = BTreeSet::new();
        while tried.len() < REFRESH_PEERS_MAX && !self.is_closed() {
            let Some(peer) = self.routes.pick(GroupId::META, Affinity::Any, &tried) else { return };
            tried.insert(peer.endpoint);
            let request = ClientRequest::Control(ControlRequest::Status);
            let timeout = self.options.attempt_timeout().max(STATUS_TIMEOUT_MIN);
            match self.channel.call(&peer, request, timeout).await {
                Ok(ClientResponse::Control(Ok(ControlResponse::Status(status)))) => {
                    self.routes.learn(&status);
                    return self.check_clock(&peer).await;
                }
                Ok(other) => tracing::debug!(?other, "a node gave no status"),
                Err(error) => {
                    tracing::debug!(%error, peer = %peer.endpoint, "a node did not answer");
                    self.routes.call_failed(GroupId::META, peer.endpoint, &error);
                }
            }
        }
    }
}
