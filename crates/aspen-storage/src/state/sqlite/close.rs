//! Closing a state: every connection first, and the lock on its directory last.
//!
//! The last connection to close removes the write-ahead log, and until then the process keeps the
//! log's index in memory. A connection that outlived the lock would damage the next owner's state.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::{SqliteStateMachine, broken_task, stopped};
use crate::state::StateError;

/// How long closing waits for queries and snapshots. After that, only a drop unlocks the state.
const DISCONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// More than there can be connections.
const CONNECTION_PERMITS: u32 = 1 << 20;

/// Must be dropped after its connection.
pub(super) type ConnectionPermit = OwnedSemaphorePermit;

/// Counts the connections other than the flusher's and the applier's.
pub(super) struct OpenConnections(Arc<Semaphore>);

impl OpenConnections {
    pub(super) fn new() -> Self {
        Self(Arc::new(Semaphore::new(CONNECTION_PERMITS as usize)))
    }

    pub(super) fn permit(&self) -> Result<ConnectionPermit, StateError> {
        self.0.clone().try_acquire_owned().map_err(|_| stopped())
    }

    pub(super) fn count(&self) -> usize {
        CONNECTION_PERMITS as usize - self.0.available_permits()
    }

    /// Runs `disconnect`, and returns whether all connections closed in time. New ones are refused
    /// afterwards in either case.
    async fn drain(&self, disconnect: impl Future<Output = ()>, timeout: Duration) -> bool {
        let all_permits = async {
            disconnect.await;
            self.0.acquire_many(CONNECTION_PERMITS).await
        };
        // The permits are held until the semaphore is closed, so that no reader gets in between.
        let drained = runtime::timeout(timeout, all_permits).await;
        self.0.close();
        // A repeated drain cannot wait, because the semaphore is already closed.
        matches!(drained, Ok(Ok(_))) || self.0.available_permits() == CONNECTION_PERMITS as usize
    }
}

impl SqliteStateMachine {
    /// Releases the directory, once the flusher and the applier have stopped.
    pub(super) async fn release(&self) -> Result<(), StateError> {
        let core = self.core.clone();
        if !core.connections.drain(self.pool.disconnect(), DISCONNECT_TIMEOUT).await {
            tracing::warn!(group = %core.group, "a reader keeps the closed state locked");
            return Ok(());
        }
        let unlock = move || {
            let database_lock = core.files.held.release_database();
            core.applier.lock().disconnect();
            drop(database_lock);
            core.lock.lock().take();
            Ok(())
        };
        runtime::spawn_blocking(unlock).await.unwrap_or_else(broken_task)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_drain_that_times_out_still_refuses_new_connections() {
        let connections = OpenConnections::new();
        let drain = || connections.drain(async {}, Duration::from_millis(1));
        let reader = connections.permit().unwrap();
        assert!(!drain().await);
        assert!(connections.permit().is_err());
        assert!(!drain().await, "the reader is still connected");
        drop(reader);
        assert!(drain().await);
    }
}
