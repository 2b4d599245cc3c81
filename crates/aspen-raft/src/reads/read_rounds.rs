//! ReadIndex rounds, each shared by all reads that wait for it.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::memory::{Budget, Permit};
use aspen_core::runtime::trace::{Stage, Timeline};
use aspen_core::{ReadError, runtime};
use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::sync::{mpsc, oneshot};

use crate::pacer::Pacer;
use crate::reads::read_index::read_index;
use crate::reads::reader::in_time;
use crate::replica::Replica;

/// How many rounds of one consistency may overlap.
const ROUNDS_IN_FLIGHT_MAX: usize = 128;

/// How long a simulation holds up a round.
const ROUND_DELAY: Duration = Duration::from_millis(300);

/// The rounds for reads of one consistency.
pub(crate) struct ReadRounds {
    queue: mpsc::Sender<RoundWaiter>,
    waiting: Budget,
}

/// One call that waits for the next round.
struct RoundWaiter {
    answer: oneshot::Sender<Result<(), ReadError>>,
    _permit: Permit,
    timeline: Option<Timeline>,
}

impl ReadRounds {
    /// Starts the task of the rounds; it ends when this is dropped.
    pub(crate) fn start(replica: Arc<Replica>, lease: bool) -> Self {
        let waiting = Budget::new(replica.options.reads_waiting_max);
        // What waits is counted, so the queue is never full.
        let (queue, receiver) = mpsc::channel(waiting.max());
        runtime::spawn(run(replica, receiver, lease));
        Self { queue, waiting }
    }

    /// Joins the next round. Returns once this replica's state is fresh enough.
    pub(crate) async fn confirm(&self) -> Result<(), ReadError> {
        let (answer, confirmed) = oneshot::channel();
        self.join(answer)?;
        confirmed.await.unwrap_or_else(|_| Err(stopped()))
    }

    fn join(&self, answer: oneshot::Sender<Result<(), ReadError>>) -> Result<(), ReadError> {
        let permit = self.waiting.try_take(1).map_err(|_| {
            let max = self.waiting.max();
            ReadError::Overloaded(format!("{max} reads are waiting (reads_waiting_max)"))
        })?;
        let timeline = Timeline::current().inspect(|it| it.enter(Stage::ReadIndex));
        let waiter = RoundWaiter { answer, _permit: permit, timeline };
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
                    for RoundWaiter { answer, timeline, .. } in waiters {
                        timeline.inspect(|timeline| timeline.enter(Stage::Read));
                        // The caller may have gone.
                        let _ = answer.send(result.clone());
                    }
                });
            }
        }
    }
    while rounds.next().await.is_some() {}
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
