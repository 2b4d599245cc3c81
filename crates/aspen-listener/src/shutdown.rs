//! Graceful shutdown. Some clients never repeat a write, so a call that was accepted must finish.

use std::pin::{Pin, pin};
use std::time::Duration;

use aspen_core::runtime::{self, watch};

/// How long handshakes and lock requests get. Either could wait for much longer than a shutdown.
const GRACE_PERIOD: Duration = Duration::from_secs(1);

/// Tells of a shutdown, which waits until this is dropped.
#[derive(Clone)]
pub struct Shutdown(pub(crate) watch::Receiver<bool>);

impl Shutdown {
    /// Completes once the shutdown has begun.
    pub async fn begun(&self) {
        let _ = self.0.clone().wait_for(|is_stopping| *is_stopping).await;
    }

    /// Completes a short while after that.
    pub async fn grace_ended(&self) {
        self.begun().await;
        runtime::sleep(GRACE_PERIOD).await;
    }

    /// Runs a connection to its end, and calls `close` when the shutdown begins.
    pub async fn run<C: Future>(&self, connection: C, close: fn(Pin<&mut C>)) -> C::Output {
        let mut connection = pin!(connection);
        tokio::select! {
            biased;
            ended = &mut connection => return ended,
            () = self.begun() => close(connection.as_mut()),
        }
        connection.await
    }
}
