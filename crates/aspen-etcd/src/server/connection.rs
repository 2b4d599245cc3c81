//! Accepting connections, and choosing between HTTP/1.1 and HTTP/2.

use std::convert::Infallible;
use std::io::{self, Cursor};
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::{self, watch};
use futures_util::FutureExt;
use hyper::server::conn::{http1, http2};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};

use super::{Server, Tls};

const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// How long a client may take for TLS and for its first bytes.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long an HTTP/1.1 connection may wait for the head of its next request.
const HEAD_TIMEOUT: Duration = Duration::from_secs(75);
const HEAD_BYTES_MAX: usize = 64 * 1024;

/// How often a silent HTTP/2 client is pinged, so that the watches of a lost one are freed.
const PING_INTERVAL: Duration = Duration::from_secs(60);

/// Without free file descriptors, the next accept would fail at once.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

#[derive(Clone)]
struct Spawner;

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Spawner {
    fn execute(&self, task: F) {
        runtime::spawn(task);
    }
}

impl Server {
    /// Serves a listener. Dropping the future closes its connections.
    pub async fn serve(self: Arc<Self>, listener: TcpListener, tls: Option<Arc<Tls>>) {
        let running = watch::Sender::new(());
        loop {
            let (socket, client) = match listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::warn!(%error, "the etcd gateway cannot accept a connection");
                    runtime::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            let Ok(slot) = self.connections.charge(1) else { continue };
            let serving = self.clone().serve_connection(socket, tls.clone());
            let mut stopped = running.subscribe();
            runtime::spawn(async move {
                tokio::select! {
                    biased;
                    ended = serving => tracing::debug!(%client, ?ended, "an etcd client has left"),
                    _ = stopped.changed() => {}
                }
                drop(slot);
            });
        }
    }

    async fn serve_connection(
        self: Arc<Self>,
        socket: TcpStream,
        tls: Option<Arc<Tls>>,
    ) -> io::Result<()> {
        let opened = runtime::timeout(HANDSHAKE_TIMEOUT, handshake(socket, tls)).await;
        let (stream, first_bytes) = opened.map_err(io::Error::other)??;
        let is_http2 = first_bytes.starts_with(HTTP2_PREFACE);
        let (reader, writer) = tokio::io::split(stream);
        let stream = TokioIo::new(tokio::io::join(Cursor::new(first_bytes).chain(reader), writer));
        let respond = |request| self.clone().respond(request).map(Ok::<_, Infallible>).boxed();
        let service = hyper::service::service_fn(respond);
        let served = if is_http2 {
            let mut http = http2::Builder::new(Spawner);
            // Calls beyond the server's limits get an error. A limit here would make them wait.
            http.max_concurrent_streams(None);
            // A client that times out cancels all of its requests at once.
            http.max_pending_accept_reset_streams(super::UNARY_CALLS_MAX);
            http.timer(TokioTimer::new())
                .keep_alive_interval(PING_INTERVAL)
                .auto_date_header(false);
            http.serve_connection(stream, service).await
        } else {
            let mut http = http1::Builder::new();
            http.timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT);
            http.max_buf_size(HEAD_BYTES_MAX).title_case_headers(true);
            http.serve_connection(stream, service).await
        };
        served.map_err(io::Error::other)
    }
}

/// Returns the decrypted stream, and enough of its bytes to tell the protocol.
async fn handshake(
    socket: TcpStream,
    tls: Option<Arc<Tls>>,
) -> io::Result<(Box<dyn Stream>, Vec<u8>)> {
    socket.set_nodelay(true)?;
    let mut stream: Box<dyn Stream> = match tls {
        Some(tls) => Box::new(tls.acceptor().await.accept(socket).await?),
        None => Box::new(socket),
    };
    let mut first_bytes = Vec::new();
    while first_bytes.len() < HTTP2_PREFACE.len() && HTTP2_PREFACE.starts_with(&first_bytes) {
        if stream.read_buf(&mut first_bytes).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok((stream, first_bytes))
}
