//! The lifetime of a node that a handle owns.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use aspen_client::Client;
use aspen_core::runtime::{self, watch};

use crate::Aspen;
use crate::coordination::wait_for_releases;
use crate::handle::Shared;

/// How many nodes of this process are shutting down, and may still lock their directories.
static STOPPING: AtomicUsize = AtomicUsize::new(0);

/// Returns whether a node of this process is about to release its directory.
pub(crate) fn is_any_stopping() -> bool {
    STOPPING.load(Ordering::SeqCst) > 0
}

/// Counts towards [`STOPPING`] for as long as it exists.
struct Stopping;

impl Stopping {
    fn new() -> Self {
        STOPPING.fetch_add(1, Ordering::SeqCst);
        Self
    }
}

impl Drop for Stopping {
    fn drop(&mut self) {
        STOPPING.fetch_sub(1, Ordering::SeqCst);
    }
}

/// Counts towards [`STOPPING`] from when it is dropped until what it has shared is dropped too.
#[derive(Default)]
pub(crate) struct StoppingOnDrop(Arc<OnceLock<Stopping>>);

impl StoppingOnDrop {
    pub(crate) fn share(&self) -> Arc<dyn Send + Sync> {
        self.0.clone()
    }
}

impl Drop for StoppingOnDrop {
    fn drop(&mut self) {
        self.0.get_or_init(Stopping::new);
    }
}

/// Stops a node when asked to, or when dropped. A task owns the node, because `Drop` cannot wait.
pub(crate) struct EmbeddedNode {
    pub(crate) is_offline: bool,
    /// The value is dropped with the channel, so after the task has ended.
    stop: watch::Sender<Option<Stopping>>,
}

impl EmbeddedNode {
    /// Returns a handle that runs `shutdown` when it is closed or dropped.
    pub(crate) fn handle(
        client: Client,
        is_offline: bool,
        shutdown: impl Future<Output = ()> + Send + 'static,
    ) -> Aspen {
        let (stop, mut asked) = watch::channel(None);
        let shared = Shared::new(client);
        let coordinator = shared.coordinator.clone();
        runtime::spawn(async move {
            let _ = asked.changed().await;
            wait_for_releases(&coordinator).await;
            shutdown.await;
            drop(asked);
        });
        let shared = Shared { node: Some(Self { is_offline, stop }), ..shared };
        Aspen::new(Arc::new(shared))
    }

    pub(crate) async fn stop(&self) {
        self.stop.send_replace(None);
        self.stop.closed().await;
    }
}

impl Drop for EmbeddedNode {
    fn drop(&mut self) {
        self.stop.send_replace(Some(Stopping::new()));
    }
}
