//! The queue workload: every client is a producer and a consumer of one queue.

use std::sync::Arc;

use aspen_layers::coordination::{Coordinator, Queue, QueueOptions};
use futures_util::future::try_join_all;

use super::operation::{Outcome, value};
use super::random::Random;
use super::{TIMEOUT_DEFAULT, Target};
use crate::args::bench::BenchArgs;
use crate::exit::CliError;

/// The number of messages that wait in the queue, so that consumers never find it empty.
pub(super) const BACKLOG: u64 = 256;

pub(super) fn open(store: &Arc<dyn Target>) -> Result<Queue, CliError> {
    let coordinator = Coordinator::over(store.clone(), store.clone(), store.clone());
    Ok(coordinator.queue("bench", QueueOptions::default())?)
}

/// Sends the messages that the backlog lacks.
pub(super) async fn load(
    store: &Arc<dyn Target>,
    args: &BenchArgs,
    random: &mut Random,
) -> Result<(), CliError> {
    let queue = open(store)?;
    let bodies = (queue.status().await?.ready..BACKLOG).map(|_| value(random, args));
    let bodies = bodies.collect::<Result<Vec<_>, _>>()?;
    try_join_all(bodies.into_iter().map(|body| queue.enqueue(body))).await?;
    Ok(())
}

/// Sends a message, then receives and acknowledges one.
pub(super) async fn run(
    queue: &Queue,
    args: &BenchArgs,
    random: &mut Random,
) -> Result<Outcome, CliError> {
    queue.enqueue(value(random, args)?).await?;
    queue.dequeue_waiting(TIMEOUT_DEFAULT).await?.ack().await?;
    Ok(Outcome::Done)
}
