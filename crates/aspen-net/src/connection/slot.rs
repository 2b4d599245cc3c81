//! Reconnecting connections: one slot per peer and protocol.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::{self, Backoff, Instant};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use iroh::endpoint::Connection;
use parking_lot::Mutex;

use crate::connection::close::{CloseCode, close};
use crate::connection::deadline::{deadline_after, within};
use crate::connection::dial::{DialError, Dialer};
use crate::protocol::Protocol;
use crate::{NetTimings, PeerAddress};

type DialResult = Result<Connection, DialError>;
type PendingDial = Shared<BoxFuture<'static, DialResult>>;

/// Holds a connection while it is open, and opens another on demand.
///
/// Concurrent callers share one attempt to connect. After a failed attempt, callers fail at once
/// until a pause has passed, so that a dead peer costs one attempt per pause and not one per call.
pub(crate) struct ConnectionSlot {
    dialer: Arc<Dialer>,
    protocol: Protocol,
    state: Mutex<SlotState>,
}

struct SlotState {
    peer: PeerAddress,
    phase: Phase,
    /// Set once an attempt has failed since the last success.
    backoff: Option<Backoff>,
    was_up: bool,
    /// Set if the last connection was quiet.
    silence_max: Option<Duration>,
}

enum Phase {
    Idle,
    /// Callers wait until `overdue`, which then moves on by another connect timeout.
    Dialling {
        dialling: PendingDial,
        overdue: Instant,
    },
    Up(Connection),
    Pausing {
        until: Instant,
        error: DialError,
    },
    Closed,
}

impl ConnectionSlot {
    /// A slot that connects when first asked.
    pub(crate) fn new(dialer: Arc<Dialer>, peer: PeerAddress, protocol: Protocol) -> Arc<Self> {
        let state =
            SlotState { peer, phase: Phase::Idle, backoff: None, was_up: false, silence_max: None };
        Arc::new(Self { dialer, protocol, state: Mutex::new(state) })
    }

    /// The open connection; opens one when there is none. Fails within the connect timeout, so that
    /// the caller can try another peer, but the dial continues for later callers.
    pub(crate) async fn connection(self: &Arc<Self>) -> DialResult {
        let (dialling, overdue) = match self.step() {
            Step::Done(result) => return result,
            Step::Await(dialling, overdue) => (dialling, overdue),
        };
        within(overdue, dialling).await.unwrap_or_else(|| {
            Err(self.peer().map_or_else(DialError::closed, |peer| self.dialer.timed_out(&peer)))
        })
    }

    /// Like [`Self::connection`], but waits no longer than a caller's deadline.
    pub(crate) async fn connection_by(self: &Arc<Self>, deadline: Instant) -> DialResult {
        within(deadline, self.connection()).await.unwrap_or_else(|| {
            let silent = |peer| self.dialer.silent(&peer, "before the deadline");
            Err(self.peer().map_or_else(DialError::closed, silent))
        })
    }

    /// Returns the silence after which the peer counts as dead, if callers have to probe it.
    pub(crate) fn silence_max(&self) -> Option<Duration> {
        self.state.lock().silence_max
    }

    /// Returns the connection, if it is open.
    pub(crate) fn open_connection(&self) -> Option<Connection> {
        match &self.state.lock().phase {
            Phase::Up(connection) if connection.close_reason().is_none() => {
                Some(connection.clone())
            }
            _ => None,
        }
    }

    /// Returns the peer's addresses, unless the slot is closed.
    fn peer(&self) -> Option<PeerAddress> {
        let state = self.state.lock();
        (!matches!(state.phase, Phase::Closed)).then(|| state.peer.clone())
    }

    /// Begins to connect when nothing is open and no pause runs; returns at once.
    pub(crate) fn ensure_connecting(self: &Arc<Self>) {
        // The attempt is a task of its own: it goes on although nothing awaits it.
        drop(self.step());
    }

    /// Sets the peer's addresses; a change ends the pause.
    pub(crate) fn set_peer(&self, peer: &PeerAddress) {
        let mut state = self.state.lock();
        if state.peer != *peer {
            state.peer = peer.clone();
            state.end_pause();
        }
    }

    /// Ends the pause after a failure: the peer has connected to this process, so it is up.
    pub(crate) fn end_pause(&self) {
        self.state.lock().end_pause();
    }

    /// Whether no connection is open or being opened.
    pub(crate) fn is_down(&self) -> bool {
        match &self.state.lock().phase {
            Phase::Up(connection) => connection.close_reason().is_some(),
            Phase::Dialling { .. } => false,
            Phase::Idle | Phase::Pausing { .. } | Phase::Closed => true,
        }
    }

    /// Whether the connection is open.
    pub(crate) fn is_up(&self) -> bool {
        self.open_connection().is_some()
    }

    /// Closes the connection and opens no other.
    pub(crate) fn close(&self, code: CloseCode, reason: &str) {
        let phase = std::mem::replace(&mut self.state.lock().phase, Phase::Closed);
        if let Phase::Up(connection) = phase {
            close(&connection, code, reason);
        }
    }

    /// The connection, the last error while the pause runs, or an attempt to wait for, which begins
    /// here when none is under way.
    fn step(self: &Arc<Self>) -> Step {
        let mut state = self.state.lock();
        match &mut state.phase {
            Phase::Up(connection) if connection.close_reason().is_none() => {
                return Step::Done(Ok(connection.clone()));
            }
            Phase::Pausing { until, error } if runtime::now() < *until => {
                return Step::Done(Err(error.clone()));
            }
            Phase::Dialling { dialling, overdue } => {
                if *overdue <= runtime::now() {
                    *overdue = deadline_after(self.dialer.timings.connect_timeout());
                }
                return Step::Await(dialling.clone(), *overdue);
            }
            Phase::Closed => return Step::Done(Err(DialError::closed())),
            Phase::Up(_) | Phase::Pausing { .. } | Phase::Idle => {}
        }
        let (dialling, overdue) =
            (self.dial(), deadline_after(self.dialer.timings.connect_timeout()));
        state.phase = Phase::Dialling { dialling: dialling.clone(), overdue };
        Step::Await(dialling, overdue)
    }

    fn dial(self: &Arc<Self>) -> PendingDial {
        let slot = Arc::clone(self);
        let task = runtime::spawn(async move {
            let dialled = slot.dialer.dial(|| slot.peer(), slot.protocol).await;
            slot.finish_dial(dialled.map(|(connection, silence_max)| {
                slot.state.lock().silence_max = silence_max;
                connection
            }))
        });
        let result = async move {
            let stopped = |_| DialError::Unreachable("the process is stopping".to_owned());
            task.await.map_err(stopped).and_then(|dialled| dialled)
        };
        result.boxed().shared()
    }

    fn finish_dial(&self, dialled: DialResult) -> DialResult {
        let mut state = self.state.lock();
        if matches!(state.phase, Phase::Closed) {
            if let Ok(connection) = &dialled {
                close(connection, CloseCode::Done, "no longer wanted");
            }
            return dialled;
        }
        match &dialled {
            Ok(connection) => {
                if state.was_up {
                    self.dialer.connections.count_reconnect();
                }
                state.was_up = true;
                state.backoff = None;
                state.phase = Phase::Up(connection.clone());
            }
            Err(error) => {
                let NetTimings { backoff_ms_min, backoff_ms_max, .. } = self.dialer.timings;
                let backoff =
                    state.backoff.get_or_insert(Backoff::new(backoff_ms_min, backoff_ms_max));
                let until = runtime::now() + backoff.pause();
                state.phase = Phase::Pausing { until, error: error.clone() };
            }
        }
        dialled
    }
}

impl SlotState {
    fn end_pause(&mut self) {
        if matches!(self.phase, Phase::Pausing { .. }) {
            self.phase = Phase::Idle;
            self.backoff = None;
        }
    }
}

enum Step {
    Done(DialResult),
    Await(PendingDial, Instant),
}
