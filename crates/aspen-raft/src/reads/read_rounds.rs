//! ReadIndex rounds, each shared by all reads that wait for it.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::trace::{Stage, Timeline};
use aspen_core::{Access, Consistency, Key, ReadError, ReadReply, runtime};
use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::sync::{mpsc, oneshot};

use crate::pacer::Pacer;
use crate::reads::key_reads;
use crate::reads::read_index::read_index;
use crate::reads::reader::in_time;
use crate::replica::Replica;
use crate::writes::in_flight::{InFlight, InFlightPermit};

pub(crate) type Keys = Vec<Key>;
pub(crate) type ReadResults = Vec<Result<ReadReply, ReadError>>;

/// How many requests one call of the state machine reads. More pays the hop to a reader thread less
/// often; fewer lets more threads share the work.
const READ_REQUESTS_MAX: usize = 64;

/// How many rounds of one consistency may overlap.
const ROUNDS_IN_FLIGHT_MAX: usize = 128;

/// How long a simulation holds up a round.
const ROUND_DELAY: Duration = Duration::from_millis(300);

/// The rounds for reads of one consistency.
pub(crate) struct ReadRounds {
    queue: mpsc::Sender<RoundWaiter>,
    waiting: Arc<InFlight>,
}

/// One call that waits for the next round.
struct RoundWaiter {
    request: RoundRequest,
    permit: InFlightPermit,
    timeline: Option<Timeline>,
}

enum RoundRequest {
    /// Answer when the state is fresh enough.
    Confirm(oneshot::Sender<Result<(), ReadError>>),
    /// Read as soon as it is.
    Read(Vec<Keys>, oneshot::Sender<ReadResults>),
}

impl ReadRounds {
    /// Starts the task of the rounds; it ends when this is dropped.
    pub(crate) fn start(replica: Arc<Replica>, lease: bool) -> Self {
        let waiting = InFlight::new(replica.options.reads_waiting_max);
        // What waits is counted, so the queue is never full.
        let (queue, receiver) = mpsc::channel(waiting.max());
        runtime::spawn(run(replica, receiver, lease));
        Self { queue, waiting }
    }

    /// Joins the next round. Returns once this replica's state is fresh enough.
    pub(crate) async fn confirm(&self) -> Result<(), ReadError> {
        let (answer, confirmed) = oneshot::channel();
        self.join(RoundRequest::Confirm(answer))?;
        confirmed.await.unwrap_or_else(|_| Err(stopped()))
    }

    /// Joins the next round and reads after it, together with all others of the round.
    pub(crate) async fn read(&self, requests: Vec<Keys>) -> ReadResults {
        let count = requests.len();
        let (answer, results) = oneshot::channel();
        match self.join(RoundRequest::Read(requests, answer)) {
            Ok(()) => results.await.unwrap_or_else(|_| vec![Err(stopped()); count]),
            Err(error) => vec![Err(error); count],
        }
    }

    fn join(&self, request: RoundRequest) -> Result<(), ReadError> {
        let permit = self.waiting.enter(1).ok_or_else(|| {
            let max = self.waiting.max();
            ReadError::Overloaded(format!("{max} reads are waiting (reads_waiting_max)"))
        })?;
        let timeline = Timeline::current().inspect(|it| it.enter(Stage::ReadIndex));
        let waiter = RoundWaiter { request, permit, timeline };
        debug_assert!(self.queue.capacity() > 0 || self.queue.is_closed(), "a permit without room");
        self.queue.try_send(waiter).map_err(|_| stopped())
    }
}

fn stopped() -> ReadError {
    ReadError::Unavailable("the group has stopped".into())
}

async fn run(replica: Arc<Replica>, mut queue: mpsc::Receiver<RoundWaiter>, lease: bool) {
    let waiting_max = replica.options.reads_waiting_max;
    let replica = &replica;
    let mut pacer = Pacer::new(1, ROUNDS_IN_FLIGHT_MAX);
    let (mut rounds, mut waiters) = (FuturesUnordered::new(), Vec::new());
    let mut is_busy = false;
    loop {
        let (start, is_wanted) = (pacer.start(rounds.len()), !waiters.is_empty());
        tokio::select! {
            biased;
            Some(()) = rounds.next() => {}
            count = queue.recv_many(&mut waiters, waiting_max), if !is_wanted => if count == 0 {
                break;
            },
            () = start, if is_wanted => {
                // Under load, requests that have already arrived get to join.
                if is_busy {
                    tokio::task::yield_now().await;
                }
                // Later arrivals may not use this round: its index may be older than their read.
                waiters.extend(std::iter::from_fn(|| queue.try_recv().ok()));
                is_busy = waiters.len() > 1;
                let waiters = std::mem::take(&mut waiters);
                rounds.push(async move {
                    let result = in_time(replica, round(replica, lease)).await;
                    serve(replica, result, waiters.into_iter());
                });
            }
        }
    }
    while rounds.next().await.is_some() {}
}

/// Answers everyone of a round. Reads go on beside the next round.
fn serve(
    replica: &Arc<Replica>,
    result: Result<(), ReadError>,
    waiters: impl Iterator<Item = RoundWaiter>,
) {
    let mut batch = ReadBatch::default();
    for waiter in waiters {
        waiter.timeline.inspect(|timeline| timeline.enter(Stage::Read));
        match (waiter.request, &result) {
            // A caller may have gone: its answer is dropped.
            (RoundRequest::Confirm(answer), _) => drop(answer.send(result.clone())),
            (RoundRequest::Read(_, answer), _) if answer.is_closed() => {}
            (RoundRequest::Read(requests, answer), Err(error)) => {
                drop(answer.send(vec![Err(error.clone()); requests.len()]));
            }
            (RoundRequest::Read(requests, answer), Ok(())) if has_met_lock(replica, &requests) => {
                let mut locked = ReadBatch::default();
                locked.add(requests, answer, waiter.permit);
                runtime::spawn(locked.carry_out(replica.clone()));
            }
            (RoundRequest::Read(requests, answer), Ok(())) => {
                batch.add(requests, answer, waiter.permit);
                if batch.requests.len() >= READ_REQUESTS_MAX {
                    runtime::spawn(std::mem::take(&mut batch).carry_out(replica.clone()));
                }
            }
        }
    }
    if !batch.requests.is_empty() {
        runtime::spawn(batch.carry_out(replica.clone()));
    }
}

/// Whether to wait for locks on these keys. A follower hears late that they are released.
fn has_met_lock(replica: &Replica, requests: &[Keys]) -> bool {
    let mut accesses = requests.iter().flatten().map(Access::read);
    replica.state.lock_on(&mut accesses, u64::MAX).is_some() && replica.is_leader()
}

/// Reads of several calls that one call of the state machine serves.
#[derive(Default)]
struct ReadBatch {
    requests: Vec<(Keys, Consistency)>,
    callers: Vec<(usize, oneshot::Sender<ReadResults>, InFlightPermit)>,
}

impl ReadBatch {
    fn add(
        &mut self,
        requests: Vec<Keys>,
        answer: oneshot::Sender<ReadResults>,
        permit: InFlightPermit,
    ) {
        self.callers.push((requests.len(), answer, permit));
        self.requests.extend(requests.into_iter().map(|keys| (keys, Consistency::Linearizable)));
    }

    async fn carry_out(self, replica: Arc<Replica>) {
        let mut replies = key_reads::read(&replica, self.requests).await.into_iter();
        debug_assert_eq!(replies.len(), self.callers.iter().map(|it| it.0).sum::<usize>());
        for (count, answer, _permit) in self.callers {
            drop(answer.send(replies.by_ref().take(count).collect()));
        }
    }
}

/// Finds the read index and waits until it is applied here.
async fn round(replica: &Replica, lease: bool) -> Result<(), ReadError> {
    if replica.is_stopping() {
        return Err(ReadError::Unavailable("the node is stopping".into()));
    }
    replica.check_storage()?;
    if runtime::planted("read-without-read-index") {
        return Ok(());
    }
    if runtime::buggify("raft-read-index-late") {
        runtime::sleep(ROUND_DELAY).await;
    }
    let index = read_index(replica, lease).await?;
    replica.applied.wait_for(index).await;
    Ok(())
}
