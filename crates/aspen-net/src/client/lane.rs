//! Lanes of requests that may share batches: a queue, and the tasks that send from it.

use std::collections::VecDeque;
use std::sync::Arc;

use aspen_core::runtime::{self, Instant};
use aspen_core::trace::TraceContext;
use aspen_core::{ClientRequest, ClientResponse};
use futures_util::FutureExt;
use irpc::Client;
use irpc::channel::mpsc;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use crate::CallError;
use crate::client::batch::{
    BATCH_BYTES_MAX, BATCH_REQUESTS_MAX, BATCHES_IN_FLIGHT_MAX, QUEUE_REQUESTS_MAX,
};
use crate::connection::deadline::within;
use crate::connection::dial::DialError;
use crate::connection::rpc::RpcConnection;
use crate::connection::slot::ConnectionSlot;
use crate::protocol::{BatchCall, ClientService, TracedCall};

/// How many batches most lanes have in flight however few requests wait. More shortens the wait of
/// a request while others are in flight; fewer makes fuller batches under a medium load.
pub(crate) const EAGER_BATCHES: usize = 2;

/// How many waiting requests justify one more batch.
const EXTRA_BATCH_REQUESTS_MIN: usize = 32;

/// Requests that may share batches.
pub(crate) struct BatchLane {
    slot: Arc<ConnectionSlot>,
    eager_batches: usize,
    queue: Mutex<Queue>,
    room: Arc<Semaphore>,
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<PendingRequest>,
    /// The tasks that send from the queue; 0 only when nothing waits.
    senders: usize,
    /// How many requests were in the last batch.
    last_batch: usize,
    next: u64,
}

impl Queue {
    /// Whether another sender is to start. A few batches are always sent, so that one is prepared
    /// while the other is answered. More of them only pay when they are well filled: every batch
    /// costs both sides the same.
    fn wants_sender(&self, eager_batches: usize) -> bool {
        let is_worth_it =
            self.senders < BATCHES_IN_FLIGHT_MAX && self.waiting.len() >= EXTRA_BATCH_REQUESTS_MIN;
        self.senders < eager_batches || is_worth_it
    }
}

struct PendingRequest {
    id: u64,
    request: ClientRequest,
    bytes: usize,
    waiter: Waiter,
}

struct Waiter {
    deadline: Instant,
    reply: oneshot::Sender<Result<ClientResponse, CallError>>,
    _room: OwnedSemaphorePermit,
}

impl Waiter {
    fn answer(self, result: Result<ClientResponse, CallError>) {
        // The caller may have given up.
        let _ = self.reply.send(result);
    }
}

impl BatchLane {
    /// An empty lane over the slot's connection. `eager_batches` are sent however few requests
    /// wait.
    pub(crate) fn new(slot: Arc<ConnectionSlot>, eager_batches: usize) -> Arc<Self> {
        let room = Arc::new(Semaphore::new(QUEUE_REQUESTS_MAX));
        Arc::new(Self { slot, eager_batches, queue: Mutex::default(), room })
    }

    /// Whether no request is queued or in flight.
    pub(crate) fn is_idle(&self) -> bool {
        self.queue.lock().senders == 0
    }

    /// Sends a request of at most `bytes` encoded bytes and waits for its answer.
    pub(crate) async fn call(
        self: &Arc<Self>,
        request: ClientRequest,
        bytes: usize,
        deadline: Instant,
    ) -> Result<ClientResponse, CallError> {
        let room = within(deadline, Arc::clone(&self.room).acquire_owned()).await;
        let Some(Ok(room)) = room else { return Err(not_sent()) };
        let (reply, answer) = oneshot::channel();
        let id = self.enqueue(request, bytes, Waiter { deadline, reply, _room: room });
        match within(deadline, answer).await {
            Some(Ok(result)) => result,
            Some(Err(_)) => Err(CallError::Lost("the endpoint is closing".to_owned())),
            None if self.cancel(id) => Err(not_sent()),
            None => Err(CallError::Timeout),
        }
    }

    fn enqueue(self: &Arc<Self>, request: ClientRequest, bytes: usize, waiter: Waiter) -> u64 {
        let mut queue = self.queue.lock();
        let id = queue.next;
        queue.next += 1;
        queue.waiting.push_back(PendingRequest { id, request, bytes, waiter });
        if queue.wants_sender(self.eager_batches) {
            queue.senders += 1;
            runtime::spawn(Arc::clone(self).run_sender());
        }
        id
    }

    /// Removes a request from the queue; false when a batch has already taken it.
    fn cancel(&self, id: u64) -> bool {
        let mut queue = self.queue.lock();
        match queue.waiting.iter().position(|pending| pending.id == id) {
            Some(at) => queue.waiting.remove(at).is_some(),
            None => false,
        }
    }

    async fn run_sender(self: Arc<Self>) {
        loop {
            // Callers that were answered together are likely to send their next requests together:
            // tasks that are ready get to queue theirs first. A single caller is not delayed.
            if self.queue.lock().last_batch > 1 {
                tokio::task::yield_now().await;
            }
            let Some((requests, waiters)) = self.take_batch() else { return };
            self.exchange(requests, waiters).await;
        }
    }

    /// The requests that wait, up to a full batch; `None` ends the calling sender.
    fn take_batch(&self) -> Option<(Vec<ClientRequest>, VecDeque<Waiter>)> {
        let mut queue = self.queue.lock();
        let (mut requests, mut waiters, mut bytes) = (Vec::new(), VecDeque::new(), 0);
        while let Some(pending) = queue.waiting.pop_front() {
            if pending.waiter.reply.is_closed() {
                continue;
            }
            let is_full = requests.len() == BATCH_REQUESTS_MAX
                || bytes + pending.bytes > BATCH_BYTES_MAX && !requests.is_empty();
            if is_full {
                queue.waiting.push_front(pending);
                break;
            }
            bytes += pending.bytes;
            requests.push(pending.request);
            waiters.push_back(pending.waiter);
        }
        if requests.is_empty() {
            queue.senders -= 1;
            return None;
        }
        queue.last_batch = requests.len();
        Some((requests, waiters))
    }

    async fn exchange(&self, requests: Vec<ClientRequest>, mut waiters: VecDeque<Waiter>) {
        // The latest deadline: a waiter with an earlier one gives up on its own.
        let Some(deadline) = waiters.iter().map(|waiter| waiter.deadline).max() else { return };
        let failure = match within(deadline, self.slot.connection()).await {
            None => Some(not_sent()),
            Some(Err(error)) => Some(error.into()),
            Some(Ok(connection)) => {
                let answered = exchange_batch(&connection, requests, &mut waiters);
                match within(deadline, answered).await {
                    None => Some(CallError::Timeout),
                    Some(result) => result.err(),
                }
            }
        };
        let failure = failure.unwrap_or_else(|| lost("the node answered too few requests"));
        waiters.into_iter().for_each(|waiter| waiter.answer(Err(failure.clone())));
    }
}

/// Sends a batch and delivers its answers in order; the waiters that are left got none.
async fn exchange_batch(
    connection: &iroh::endpoint::Connection,
    requests: Vec<ClientRequest>,
    waiters: &mut VecDeque<Waiter>,
) -> Result<(), CallError> {
    let mut answers = send_batch(connection, requests).await?;
    while !waiters.is_empty() {
        match answers.recv().await {
            Ok(Some(responses)) => {
                for response in responses {
                    let Some(waiter) = waiters.pop_front() else { break };
                    waiter.answer(Ok(response));
                }
            }
            Ok(None) => return Ok(()),
            Err(error) => return Err(lost_connection(connection, &error)),
        }
    }
    take_end(&mut answers);
    Ok(())
}

/// Reads the end of the answers, which mostly arrives with the last one: see
/// [`crate::node::streams`], where the other side does the same.
fn take_end(answers: &mut mpsc::Receiver<Vec<ClientResponse>>) {
    // An end that has not arrived yet can be ignored.
    let _ = answers.recv().now_or_never();
}

/// Sends one request and waits for its answer.
pub(crate) async fn exchange_one(
    connection: &iroh::endpoint::Connection,
    request: ClientRequest,
    trace: Option<TraceContext>,
) -> Result<ClientResponse, CallError> {
    let mut answers = match trace {
        Some(trace) => send_traced(connection, TracedCall(trace, Box::new(request))).await?,
        None => send_batch(connection, vec![request]).await?,
    };
    match answers.recv().await {
        Ok(Some(mut responses)) => {
            take_end(&mut answers);
            responses.pop().ok_or_else(|| lost("the node answered too few requests"))
        }
        Ok(None) => Err(lost("the node answered too few requests")),
        Err(error) => Err(lost_connection(connection, &error)),
    }
}

/// Sends a batch; its answers can be received.
async fn send_batch(
    connection: &iroh::endpoint::Connection,
    requests: Vec<ClientRequest>,
) -> Result<mpsc::Receiver<Vec<ClientResponse>>, CallError> {
    let sent = rpc_client(connection).server_streaming(BatchCall(requests), 1);
    sent.await.map_err(|error| send_failed(connection, &error))
}

async fn send_traced(
    connection: &iroh::endpoint::Connection,
    call: TracedCall,
) -> Result<mpsc::Receiver<Vec<ClientResponse>>, CallError> {
    let sent = rpc_client(connection).server_streaming(call, 1);
    sent.await.map_err(|error| send_failed(connection, &error))
}

fn rpc_client(connection: &iroh::endpoint::Connection) -> Client<ClientService> {
    Client::boxed(RpcConnection::new(connection.clone()))
}

fn send_failed(connection: &iroh::endpoint::Connection, error: &irpc::Error) -> CallError {
    match error {
        irpc::Error::Request { .. } => {
            DialError::from_closed(connection, "the connection has ended").into()
        }
        error => lost_connection(connection, error),
    }
}

/// The error when the connection ends after the batch was sent, at least in part.
fn lost_connection(
    connection: &iroh::endpoint::Connection,
    error: &dyn std::error::Error,
) -> CallError {
    match DialError::from_closed(connection, "") {
        // A node that denies the connection handles no further batches, but may have handled those
        // that it received before.
        DialError::Denied(reason) | DialError::NotMember(reason) => CallError::Lost(reason),
        DialError::Unreachable(reason) if reason.is_empty() => CallError::Lost(with_causes(error)),
        DialError::Unreachable(reason) => CallError::Lost(reason),
    }
}

/// An error with its causes.
fn with_causes(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(error.source(), |cause| cause.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}

fn lost(detail: &str) -> CallError {
    CallError::Lost(detail.to_owned())
}

pub(crate) fn not_sent() -> CallError {
    CallError::Unreachable("the request was not sent before its deadline".to_owned())
}
