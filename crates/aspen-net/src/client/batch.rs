//! Batching of concurrent calls to one node.
//!
//! A call joins its lane's queue. A few sender tasks per lane take the requests that wait, as one
//! batch each, until the queue is empty: a single caller is never delayed, and many callers share
//! the cost of a stream. While those senders wait for their answers, further batches are sent at
//! short intervals, so that no request waits for another's round trip.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::request::BatchClass;
use aspen_core::runtime::progress::Progress;
use aspen_core::runtime::trace::TraceContext;
use aspen_core::{
    ClientRequest, ClientResponse, Command, Consistency, ControlRequest, LeaseRequest,
    MESSAGE_BYTES_MAX, SCAN_RESULTS_MAX, ScanRequest,
};
use tokio::sync::{Mutex, Semaphore};

use crate::client::encoded_size::request_bytes;
use crate::client::exchange::{exchange, not_sent, too_few_responses, while_alive};
use crate::client::lane::{BatchLane, EAGER_BATCHES};
use crate::connection::deadline::{CallTimeout, within};
use crate::connection::send_queue::SendQueue;
use crate::connection::slot::ConnectionSlot;
use crate::{CallError, propagation};

/// How many requests one batch holds. A longer batch costs less per request; in a shorter one a
/// request waits for fewer others.
pub const BATCH_REQUESTS_MAX: usize = 128;

/// How many bytes a batch of more than one request holds.
pub(crate) const BATCH_BYTES_MAX: usize = 1024 * 1024;

/// How many batches of one lane are in flight at a time. A group that has no request in any of
/// them may send one more.
pub const BATCHES_IN_FLIGHT_MAX: usize = 128;

/// How many requests to one group may be queued or in flight in a lane; further callers wait.
pub const QUEUE_REQUESTS_MAX: usize = 4096;

/// How many unbatched calls, such as polls of watches, may wait at one node; further ones wait for
/// room. A client that watches has one or two polls in each shard, and traced requests beside them.
const UNBATCHED_CALLS_MAX: usize = 768;

const _: () = assert!(DEFERRABLE_BATCHES < BATCHES_IN_FLIGHT_MAX);
const _: () = assert!(BATCH_BYTES_MAX < MESSAGE_BYTES_MAX);

/// The lanes of a node. A batch's requests to one group are answered together, so those that wait
/// for different things (a log write, a quorum, nothing) must not share a batch.
#[derive(Clone, Copy, Debug)]
enum LaneKind {
    Write,
    Read,
    LocalRead,
    Other,
    /// Requests that a node may defer until they can share a log entry with others.
    Deferrable,
    /// Leases would expire while their keep-alives wait behind reads.
    KeepAlive,
    /// Encoded requests travel in other messages. They have a lane for each [`BatchClass`].
    EncodedLocal,
    EncodedRead,
    EncodedWrite,
}

const LANES: usize = LaneKind::EncodedWrite as usize + 1;

/// How many deferrable requests have a batch each; further ones share a batch, and each of these
/// waits for the last of them. More finishes transactions sooner under a medium load; fewer makes
/// fuller batches.
const DEFERRABLE_BATCHES: usize = 8;

impl LaneKind {
    /// Returns `None` for a request that is sent in a batch of its own.
    fn of(request: &ClientRequest) -> Option<Self> {
        Some(match request {
            ClientRequest::Watch { .. }
            | ClientRequest::Sql { .. }
            | ClientRequest::SqlAllShards { .. }
            | ClientRequest::Control(
                ControlRequest::NodeReports | ControlRequest::ConnectPeer { .. },
            ) => return None,
            ClientRequest::Scan { request, .. } if is_bulk_scan(request) => return None,
            ClientRequest::Propose { command: Command::Commit(step), .. } if step.is_patient() => {
                Self::Deferrable
            }
            ClientRequest::Propose { .. } => Self::Write,
            ClientRequest::Read { request, .. } => match request.consistency {
                Consistency::Linearizable | Consistency::Lease => Self::Read,
                Consistency::Stale | Consistency::AtRevision(_) => Self::LocalRead,
            },
            ClientRequest::Lease { request: LeaseRequest::KeepAlive { .. }, .. } => Self::KeepAlive,
            ClientRequest::Validate { .. } | ClientRequest::Parts { .. } => Self::Read,
            ClientRequest::Scan { .. }
            | ClientRequest::Control(_)
            | ClientRequest::Lease { .. } => Self::Other,
            ClientRequest::Encoded(request) => match request.batch_class() {
                BatchClass::Local => Self::EncodedLocal,
                BatchClass::Read => Self::EncodedRead,
                BatchClass::Write => Self::EncodedWrite,
                BatchClass::Alone => return None,
            },
        })
    }
}

/// Returns whether a request reads a full page from any replica, as backups do. If its caller moves
/// on to another replica, a shared batch would still deliver the page.
fn is_bulk_scan(request: &ScanRequest) -> bool {
    request.limit == SCAN_RESULTS_MAX
        && matches!(request.consistency, Consistency::Stale | Consistency::AtRevision(_))
}

/// Batches the calls to one node.
pub(crate) struct Batcher {
    slot: Arc<ConnectionSlot>,
    lanes: [Arc<BatchLane>; LANES],
    unbatched: Semaphore,
    send_queue: Arc<SendQueue>,
    /// Held by the one caller that asks a witness about this node.
    pub(crate) monitoring: Mutex<()>,
}

impl Batcher {
    /// A batcher that sends over the slot's connection.
    pub(crate) fn new(slot: Arc<ConnectionSlot>) -> Arc<Self> {
        let send_queue = Arc::<SendQueue>::default();
        let lanes = std::array::from_fn(|lane| {
            let is_deferrable = lane == LaneKind::Deferrable as usize;
            let eager_batches = if is_deferrable { DEFERRABLE_BATCHES } else { EAGER_BATCHES };
            BatchLane::new(Arc::clone(&slot), Arc::clone(&send_queue), eager_batches)
        });
        let unbatched = Semaphore::new(UNBATCHED_CALLS_MAX);
        Arc::new(Self { slot, lanes, unbatched, send_queue, monitoring: Mutex::default() })
    }

    /// The connection that the calls use.
    pub(crate) fn slot(&self) -> &Arc<ConnectionSlot> {
        &self.slot
    }

    /// Whether no call waits and no connection is open.
    pub(crate) fn is_unused(&self) -> bool {
        let is_polling = self.unbatched.available_permits() < UNBATCHED_CALLS_MAX;
        !is_polling && self.lanes.iter().all(|lane| lane.is_idle()) && self.slot.is_down()
    }

    /// Sends one request and waits for its answer.
    pub(crate) async fn call(
        &self,
        request: ClientRequest,
        timeout: Duration,
    ) -> Result<ClientResponse, CallError> {
        let bytes = request_bytes(&request);
        if bytes > MESSAGE_BYTES_MAX {
            return Err(CallError::TooLarge { len: bytes });
        }
        let (_span, trace) = propagation::outgoing().unzip();
        let timeout = CallTimeout::start(timeout, Progress::current());
        match LaneKind::of(&request).filter(|_| trace.is_none()) {
            Some(lane) => self.lanes[lane as usize].call(request, bytes, timeout).await,
            None => Box::pin(self.call_unbatched(request, bytes, trace, timeout)).await,
        }
    }

    /// Sends a request in a batch of its own and outside of the lanes: its answer may wait for an
    /// event, take long, or be traced.
    async fn call_unbatched(
        &self,
        request: ClientRequest,
        bytes: usize,
        trace: Option<TraceContext>,
        timeout: CallTimeout,
    ) -> Result<ClientResponse, CallError> {
        let room = within(timeout.deadline, self.unbatched.acquire()).await;
        let Some(Ok(_permit)) = room else { return Err(not_sent()) };
        let connection = self.slot.connection_by(timeout.deadline).await?;
        // A poll without new watches waits even while all is well, so it relies on a witness.
        let is_poll = matches!(&request, ClientRequest::Watch { poll, .. } if poll.add.is_empty());
        let mut response = None;
        let (batch, progress) =
            ((vec![request], bytes), timeout.progress.clone().unwrap_or_default());
        let deliver = |_, only| response = Some(only);
        let exchanged = async {
            let exchanged =
                pin!(exchange(&connection, &self.send_queue, batch, trace, &progress, deliver));
            if is_poll {
                exchanged.await
            } else {
                while_alive(&self.slot, &connection, exchanged).await
            }
        };
        timeout.limit(exchanged).await.unwrap_or(Err(CallError::Timeout))?;
        response.ok_or_else(too_few_responses)
    }
}
