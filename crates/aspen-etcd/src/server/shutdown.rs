//! Graceful shutdown. etcd's clients never repeat a write, so a call that was accepted must finish.

use std::pin::{Pin, pin};
use std::time::Duration;

use aspen_core::runtime::{self, watch};

use super::Server;

/// How long handshakes and lock requests get. Either could wait for much longer than a shutdown.
const GRACE_PERIOD: Duration = Duration::from_secs(1);

/// Tells of a shutdown, which waits until this is dropped.
#[derive(Clone)]
pub(super) struct Shutdown(watch::Receiver<bool>);

impl Server {
    /// Closes the listeners, tells clients to go elsewhere and ends their endless streams. Returns
    /// when all calls have finished. A client can delay that, so the caller must limit the wait.
    pub async fn drain(&self) {
        self.is_stopping.send_replace(true);
        self.is_stopping.closed().await;
        self.gateway.candidacies.closed().await;
    }

    pub(super) fn shutdown(&self) -> Shutdown {
        Shutdown(self.is_stopping.subscribe())
    }
}

impl Shutdown {
    pub(super) async fn begun(&self) {
        let _ = self.0.clone().wait_for(|is_stopping| *is_stopping).await;
    }

    pub(super) async fn grace_ended(&self) {
        self.begun().await;
        runtime::sleep(GRACE_PERIOD).await;
    }

    /// Runs a connection to its end, and calls `close` when the shutdown begins.
    pub(super) async fn run<C: Future>(&self, connection: C, close: fn(Pin<&mut C>)) -> C::Output {
        let mut connection = pin!(connection);
        tokio::select! {
            biased;
            ended = &mut connection => return ended,
            () = self.begun() => close(connection.as_mut()),
        }
        connection.await
    }
}
