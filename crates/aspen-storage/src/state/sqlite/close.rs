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

    /// Refuses new connections, and waits until the others are closed.
    async fn drain(&self) {
        let _all = self.0.acquire_many(CONNECTION_PERMITS).await;
        self.0.close();
    }
}

impl SqliteStateMachine {
    /// Releases the directory, once the flusher and the applier have stopped.
    pub(super) async fn release(&self) -> Result<(), StateError> {
        let core = self.core.clone();
        let disconnected = async {
            self.pool.disconnect().await;
            core.connections.drain().await;
        };
        if runtime::timeout(DISCONNECT_TIMEOUT, disconnected).await.is_err() {
            tracing::warn!(group = %core.group, "a reader keeps the closed state locked");
            return Ok(());
        }
        let unlock = move || {
            core.applier.lock().disconnect()?;
            core.lock.lock().take();
            Ok(())
        };
        runtime::spawn_blocking(unlock).await.unwrap_or_else(broken_task)
    }
}
