//! Locks, leader elections and work queues.
//!
//! Locks and leaderships are backed by a lease that is kept alive in the background. If their
//! holder crashes or is cut off, they are freed after 10 seconds.

mod election;
mod lock;
mod queue;

use std::time::Duration;

use aspen_core::{ErrorKind, runtime};
use aspen_layers::coordination::{CoordinationError, Coordinator};

pub use aspen_layers::coordination::{
    DeadLetter, MessageId, MessageRef, QueueCounts, QueueOptions, QueueStatus,
};
pub use election::{Election, Leadership};
pub use lock::LockGuard;
pub use queue::{Message, Queue, TransactionQueue};

use crate::{Aspen, Error, Result};

/// How long closing waits for dropped guards to be released. Those still held expire later.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// How much longer than its timeout a call may take while the cluster does not respond. The layer
/// below would keep retrying for a minute.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(10);

impl Aspen {
    /// Returns the underlying coordinator, which also has semaphores, read-write locks, barriers,
    /// counters, sequences and rate limiters.
    pub fn coordinator(&self) -> &Coordinator {
        &self.layers.coordinator
    }
}

pub(crate) async fn wait_for_releases(coordinator: &Coordinator) {
    let _ = runtime::timeout(RELEASE_TIMEOUT, coordinator.released()).await;
}

fn none_if_timed_out<T>(result: Result<T, CoordinationError>) -> Result<Option<T>> {
    match result {
        Err(CoordinationError::DeadlinePassed) => Ok(None),
        other => Ok(Some(other?)),
    }
}

/// Fails a call that should wait for at most `timeout`, if the cluster keeps it waiting longer.
async fn bounded<T>(
    timeout: Duration,
    call: impl Future<Output = Result<T, CoordinationError>>,
) -> Result<Result<T, CoordinationError>> {
    let limit = timeout.saturating_add(OUTAGE_TIMEOUT);
    runtime::timeout(limit, call).await.map_err(|_| {
        let message =
            format!("the cluster did not respond within {limit:?}; it may have no quorum");
        // A lock that was taken meanwhile is released, and a message is delivered again.
        Error::new(ErrorKind::Unavailable, message)
    })
}
