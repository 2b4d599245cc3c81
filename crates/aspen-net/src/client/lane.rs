//! Lanes of requests that may share batches: a queue, and the tasks that send from it.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::progress::Progress;
use aspen_core::runtime::{self, Instant};
use aspen_core::{ClientRequest, ClientResponse, GroupId};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use crate::CallError;
use crate::client::batch::{BATCH_BYTES_MAX, BATCH_REQUESTS_MAX, BATCHES_IN_FLIGHT_MAX};
use crate::client::exchange::{exchange, target, too_few_responses, while_alive};
use crate::client::group_queues::GroupQueues;
use crate::connection::deadline::{CallTimeout, within};
use crate::connection::send_queue::SendQueue;
use crate::connection::slot::ConnectionSlot;
use crate::connection::transfer::PROGRESS_INTERVAL;

/// How many batches most lanes have in flight however few requests wait. More shortens the wait of
/// a request while others are in flight; fewer makes fuller batches under a medium load.
pub(crate) const EAGER_BATCHES: usize = 2;

/// How many waiting requests justify one more sender, up to [`SENDERS_MAX`].
const EXTRA_BATCH_REQUESTS_MIN: usize = 32;
const SENDERS_MAX: usize = 4;

/// How long after the last batch another one is sent, while all senders wait for answers. Shorter
/// lowers the latency on slow networks; longer saves CPU time under load.
const BATCH_INTERVAL: Duration = Duration::from_millis(1);

/// No paced batch is sent while those in flight hold this many bytes.
const PACED_WINDOW_BYTES: usize = 4 * BATCH_BYTES_MAX;

/// How long a call that times out without a connection waits for its batch to say why.
const DIAL_ERROR_WAIT: Duration = Duration::from_millis(10);

/// Requests that may share batches.
pub(crate) struct BatchLane {
    slot: Arc<ConnectionSlot>,
    send_queue: Arc<SendQueue>,
    eager_batches: usize,
    queue: Mutex<Queue>,
}

struct Queue {
    waiting: GroupQueues<PendingRequest>,
    /// The tasks that send from the queue; 0 only when nothing waits.
    senders: usize,
    /// How many requests were in the last batch.
    last_batch: usize,
    /// When the next paced batch is due.
    paced_due: Instant,
    /// Whether the task that sends paced batches is running.
    is_pacing: bool,
    /// The paced batches in flight, and their bytes.
    paced: usize,
    paced_bytes: usize,
    next: u64,
}

/// The callers of a batch by position, until they are answered.
type Waiters = Vec<Option<Waiter>>;

struct Batch {
    requests: Vec<ClientRequest>,
    waiters: Waiters,
    bytes: usize,
}

impl Queue {
    /// Whether another sender is to start. A few batches are always sent, so that one is prepared
    /// while the other is answered. More of them only pay when they are well filled: every batch
    /// costs both sides the same.
    fn wants_sender(&self, eager_batches: usize) -> bool {
        let is_worth_it =
            self.senders < SENDERS_MAX && self.waiting.len() >= EXTRA_BATCH_REQUESTS_MIN;
        self.senders < eager_batches || is_worth_it
    }

    fn is_window_full(&self, eager_batches: usize) -> bool {
        self.paced + SENDERS_MAX.max(eager_batches) >= BATCHES_IN_FLIGHT_MAX
            || self.paced_bytes >= PACED_WINDOW_BYTES
    }

    /// Whether requests wait that a paced batch may take. A stalled group can fill the window, so
    /// it does not apply to groups that have nothing in flight.
    fn wants_paced(&self, eager_batches: usize) -> bool {
        !self.waiting.is_empty()
            && (!self.is_window_full(eager_batches) || self.waiting.has_idle_group())
    }

    /// Takes the requests that wait, up to a full batch.
    fn take_batch(&mut self, only_idle_groups: bool) -> Option<Batch> {
        let mut batch = Batch { requests: Vec::new(), waiters: Vec::new(), bytes: 0 };
        let is_abandoned = |pending: &PendingRequest| pending.waiter.reply.is_closed();
        self.waiting.take(only_idle_groups, is_abandoned, |pending| {
            let is_full = batch.requests.len() == BATCH_REQUESTS_MAX
                || batch.bytes + pending.bytes > BATCH_BYTES_MAX && !batch.requests.is_empty();
            if is_full {
                return Some(pending);
            }
            batch.bytes += pending.bytes;
            batch.requests.push(pending.request);
            batch.waiters.push(Some(pending.waiter));
            None
        });
        if batch.requests.is_empty() {
            return None;
        }
        self.last_batch = batch.requests.len();
        // Requests that did not fit gain nothing by waiting.
        let interval = if self.waiting.is_empty() { BATCH_INTERVAL } else { Duration::ZERO };
        self.paced_due = runtime::now() + interval;
        Some(batch)
    }
}

struct PendingRequest {
    id: u64,
    request: ClientRequest,
    bytes: usize,
    waiter: Waiter,
}

struct Waiter {
    group: Option<GroupId>,
    timeout: CallTimeout,
    reply: oneshot::Sender<Result<ClientResponse, CallError>>,
    _room: OwnedSemaphorePermit,
}

impl BatchLane {
    /// An empty lane over the slot's connection. `eager_batches` are sent however few requests
    /// wait.
    pub(crate) fn new(
        slot: Arc<ConnectionSlot>,
        send_queue: Arc<SendQueue>,
        eager_batches: usize,
    ) -> Arc<Self> {
        let queue = Queue {
            waiting: GroupQueues::new(),
            senders: 0,
            last_batch: 0,
            paced_due: runtime::now(),
            is_pacing: false,
            paced: 0,
            paced_bytes: 0,
            next: 0,
        };
        Arc::new(Self { slot, send_queue, eager_batches, queue: Mutex::new(queue) })
    }

    /// Whether no request is queued or in flight.
    pub(crate) fn is_idle(&self) -> bool {
        let queue = self.queue.lock();
        queue.senders == 0 && queue.paced == 0
    }

    /// Sends a request of at most `bytes` encoded bytes and waits for its answer.
    pub(crate) async fn call(
        self: &Arc<Self>,
        request: ClientRequest,
        bytes: usize,
        timeout: CallTimeout,
    ) -> Result<ClientResponse, CallError> {
        let group = target(&request);
        let room = self.queue.lock().waiting.room(group);
        let room = within(timeout.deadline, room.acquire_owned()).await;
        let Some(Ok(room)) = room else { return Err(CallError::queue_timeout()) };
        let (reply, mut answer) = oneshot::channel();
        let waiter = Waiter { group, timeout: timeout.clone(), reply, _room: room };
        let id = self.enqueue(request, bytes, waiter);
        match timeout.limit(&mut answer).await {
            Some(Ok(result)) => result,
            Some(Err(_)) => Err(CallError::Lost("the endpoint is closing".to_owned())),
            None if self.cancel(group, id) => Err(CallError::queue_timeout()),
            None if self.slot.is_up() => Err(CallError::Timeout),
            None => {
                let late = runtime::timeout(DIAL_ERROR_WAIT, answer).await;
                late.ok().and_then(Result::ok).unwrap_or(Err(CallError::Timeout))
            }
        }
    }

    fn enqueue(self: &Arc<Self>, request: ClientRequest, bytes: usize, waiter: Waiter) -> u64 {
        let mut queue = self.queue.lock();
        let id = queue.next;
        queue.next += 1;
        queue.waiting.push(waiter.group, PendingRequest { id, request, bytes, waiter });
        if queue.wants_sender(self.eager_batches) {
            queue.senders += 1;
            queue.paced_due = runtime::now() + BATCH_INTERVAL;
            runtime::spawn(Arc::clone(self).run_sender());
        } else {
            self.start_pacing(&mut queue);
        }
        id
    }

    fn start_pacing(self: &Arc<Self>, queue: &mut Queue) {
        if !queue.is_pacing && queue.wants_paced(self.eager_batches) {
            queue.is_pacing = true;
            runtime::spawn(Arc::clone(self).run_pacer());
        }
    }

    /// Sends a batch whenever one is due, until nothing waits or the window is full.
    async fn run_pacer(self: Arc<Self>) {
        // Callers that were answered together get to queue their requests first.
        tokio::task::yield_now().await;
        while let Some(due) = self.send_due_batches() {
            runtime::sleep_until(due).await;
        }
    }

    /// Returns when the next paced batch is due; `None` ends the calling pacer.
    fn send_due_batches(self: &Arc<Self>) -> Option<Instant> {
        let mut queue = self.queue.lock();
        while queue.wants_paced(self.eager_batches) {
            if runtime::now() < queue.paced_due {
                return Some(queue.paced_due);
            }
            let is_window_full = queue.is_window_full(self.eager_batches);
            let Some(batch) = queue.take_batch(is_window_full) else { break };
            queue.paced += 1;
            queue.paced_bytes += batch.bytes;
            runtime::spawn(Arc::clone(self).send_paced(batch));
        }
        queue.is_pacing = false;
        None
    }

    async fn send_paced(self: Arc<Self>, batch: Batch) {
        self.exchange((batch.requests, batch.bytes), batch.waiters).await;
        let mut queue = self.queue.lock();
        queue.paced -= 1;
        queue.paced_bytes -= batch.bytes;
        self.start_pacing(&mut queue);
    }

    /// Removes a request from the queue; false when a batch has already taken it.
    fn cancel(&self, group: Option<GroupId>, id: u64) -> bool {
        self.queue.lock().waiting.remove(group, |pending| pending.id == id)
    }

    fn answer(self: &Arc<Self>, waiter: Waiter, result: Result<ClientResponse, CallError>) {
        let mut queue = self.queue.lock();
        if queue.waiting.settle(waiter.group) && queue.is_window_full(self.eager_batches) {
            self.start_pacing(&mut queue);
        }
        drop(queue);
        // The caller may have given up.
        let _ = waiter.reply.send(result);
    }

    async fn run_sender(self: Arc<Self>) {
        loop {
            // Callers that were answered together are likely to send their next requests together:
            // tasks that are ready get to queue theirs first. A single caller is not delayed.
            if self.queue.lock().last_batch > 1 {
                tokio::task::yield_now().await;
            }
            let Some(batch) = self.next_batch() else { return };
            self.exchange((batch.requests, batch.bytes), batch.waiters).await;
        }
    }

    /// Takes a sender's next batch; `None` ends the calling sender.
    fn next_batch(self: &Arc<Self>) -> Option<Batch> {
        let mut queue = self.queue.lock();
        let batch = queue.take_batch(false);
        match batch {
            Some(_) => self.start_pacing(&mut queue),
            None => queue.senders -= 1,
        }
        batch
    }

    async fn exchange(self: &Arc<Self>, requests: (Vec<ClientRequest>, usize), waiters: Waiters) {
        // The latest deadline: a waiter with an earlier one gives up on its own.
        let latest = waiters.iter().flatten().map(|waiter| waiter.timeout.deadline).max();
        let Some(deadline) = latest else { return };
        let (waiters, progress) = (Mutex::new(waiters), Progress::default());
        let failure = match self.slot.connection_by(deadline).await {
            Err(error) => Some(error.into()),
            Ok(connection) => {
                let deliver = |position: usize, response| {
                    if let Some(waiter) = waiters.lock().get_mut(position).and_then(Option::take) {
                        self.answer(waiter, Ok(response));
                    }
                };
                let answered = pin!(exchange(
                    &connection,
                    &self.send_queue,
                    requests,
                    None,
                    &progress,
                    deliver
                ));
                let answered = while_alive(&self.slot, &connection, answered);
                self.while_awaited(pin!(answered), &waiters, &progress, deadline).await.err()
            }
        };
        let failure = failure.unwrap_or_else(too_few_responses);
        for waiter in waiters.into_inner().into_iter().flatten() {
            self.answer(waiter, Err(failure.clone()));
        }
    }

    /// Runs an exchange, and passes its progress on to its callers and those queued behind it. Once
    /// its callers have left, it ends at the deadline, or at once if it occupies the link.
    async fn while_awaited(
        &self,
        mut exchange: Pin<&mut impl Future<Output = Result<(), CallError>>>,
        waiters: &Mutex<Waiters>,
        progress: &Progress,
        deadline: Instant,
    ) -> Result<(), CallError> {
        let mut reported = None;
        loop {
            if let Ok(result) = runtime::timeout(PROGRESS_INTERVAL, &mut exchange).await {
                return result;
            }
            let (waiters, last) = (waiters.lock(), progress.last());
            let is_abandoned = waiters.iter().flatten().all(|waiter| waiter.reply.is_closed());
            if is_abandoned && (last.is_some() || runtime::now() >= deadline) {
                return Err(CallError::Timeout);
            }
            if std::mem::replace(&mut reported, last) != last {
                let queue = self.queue.lock();
                let all = waiters
                    .iter()
                    .flatten()
                    .chain(queue.waiting.iter().map(|pending| &pending.waiter));
                all.filter_map(|waiter| waiter.timeout.progress.as_ref())
                    .for_each(Progress::advance);
            }
        }
    }
}
