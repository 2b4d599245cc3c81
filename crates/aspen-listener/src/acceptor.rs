//! The accept loop.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::trace::LogLimit;
use aspen_core::runtime::{self, watch};
use tokio::net::{TcpListener, TcpStream};

use crate::Shutdown;
use crate::connections::{Connection, Connections};

/// Without free file descriptors, the next accept would fail at once.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Accepts the connections of one server, on any number of listeners.
pub struct Acceptor {
    name: &'static str,
    connections: Arc<Connections>,
    /// Every connection has a receiver.
    is_stopping: watch::Sender<bool>,
    closings: LogLimit,
}

impl Acceptor {
    /// `name` is what the log calls the server.
    pub fn new(name: &'static str, connections_max: usize) -> Self {
        let (connections, is_stopping) =
            (Connections::new(connections_max), watch::Sender::new(false));
        Self { name, connections, is_stopping, closings: LogLimit::default() }
    }

    /// Runs `serve` in a task for each connection. Never returns; dropping the future closes them.
    pub async fn serve<F: Future<Output = io::Result<()>> + Send + 'static>(
        &self,
        listener: TcpListener,
        serve: impl Fn(TcpStream, SocketAddr, Arc<Connection>) -> F,
    ) {
        let (running, shutdown) = (watch::Sender::new(()), self.shutdown());
        loop {
            let (socket, client, connection) = tokio::select! {
                biased;
                () = shutdown.begun() => break,
                accepted = self.accept(&listener) => accepted,
            };
            let serving = serve(socket, client, connection.clone());
            let (mut stopped, shutdown) = (running.subscribe(), shutdown.clone());
            runtime::spawn(async move {
                tokio::select! {
                    biased;
                    () = connection.expired() => {}
                    ended = serving => tracing::debug!(%client, ?ended, "a connection ended"),
                    _ = stopped.changed() => {}
                }
                drop(shutdown);
            });
        }
        drop((listener, shutdown));
        // Returning would cut the connections that are draining.
        std::future::pending().await
    }

    /// Closes the listeners, and returns when every [`Shutdown`] has been dropped. A client can
    /// delay that, so the caller must limit the wait.
    pub async fn drain(&self) {
        self.is_stopping.send_replace(true);
        self.is_stopping.closed().await;
    }

    /// Returns the signal of [`Acceptor::drain`].
    pub fn shutdown(&self) -> Shutdown {
        Shutdown(self.is_stopping.subscribe())
    }

    /// Logs why the server has closed a connection, but not too often.
    pub fn log_closed(&self, client: SocketAddr, reason: &str) {
        if let Some(suppressed) = self.closings.admit() {
            tracing::warn!(%client, reason, suppressed, "{} closed a connection", self.name);
        }
    }

    async fn accept(&self, listener: &TcpListener) -> (TcpStream, SocketAddr, Arc<Connection>) {
        loop {
            match listener.accept().await {
                Ok((socket, client)) => match self.connections.admit().await {
                    Ok(connection) => return (socket, client, connection),
                    Err(full) => {
                        self.log_closed(client, &format!("{} connections are open", full.max));
                    }
                },
                Err(error) => {
                    tracing::error!(%error, "{} cannot accept a connection", self.name);
                    self.connections.evict();
                    runtime::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    /// Greets, and says goodbye once the shutdown has begun and the client has answered.
    async fn greet(
        mut socket: TcpStream,
        shutdown: Shutdown,
        _busy: crate::Busy,
    ) -> io::Result<()> {
        socket.write_u8(1).await?;
        shutdown.begun().await;
        socket.read_u8().await?;
        socket.write_u8(2).await
    }

    #[tokio::test]
    async fn a_full_server_refuses_and_a_draining_one_finishes() {
        let acceptor = Acceptor::new("the server", 1);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let serving = acceptor.serve(listener, |socket, _, connection| {
            greet(socket, acceptor.shutdown(), connection.begin_request())
        });
        let clients = async {
            let mut first = TcpStream::connect(address).await.unwrap();
            assert_eq!(first.read_u8().await.unwrap(), 1);
            let refusal = TcpStream::connect(address).await.unwrap().read_u8().await.unwrap_err();
            assert_eq!(refusal.kind(), io::ErrorKind::UnexpectedEof);
            let ((), written) = tokio::join!(acceptor.drain(), first.write_u8(0));
            written.unwrap();
            assert_eq!(first.read_u8().await.unwrap(), 2);
        };
        tokio::select! {
            () = serving => unreachable!("it never returns"),
            ended = runtime::timeout(Duration::from_mins(1), clients) => ended.unwrap(),
        }
    }
}
