//! Serving a connection, with HTTP/1.1 or HTTP/2.

use std::convert::Infallible;
use std::io::{self, Cursor};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime;
use aspen_listener::{Connection, Stream};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hyper::server::conn::{http1, http2};
use hyper_util::rt::{TokioIo, TokioTimer};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpSocket, TcpStream};

use super::authority::{Filtered, HTTP2_PREFACE};
use super::{ETCD_STREAMS_MAX, Outbox, Peer, Server, Tls, UNARY_CALLS_MAX};

/// All clients of a stopped member arrive at once. The kernel may lower this.
const LISTEN_BACKLOG: u32 = 4_096;

/// As in etcd. Keeps NATs from forgetting an idle watch over HTTP/1.1, and finds lost clients.
const TCP_KEEP_ALIVE: Duration = Duration::from_secs(30);

/// How long an HTTP/1.1 connection may wait for the head of its next request.
const HEAD_TIMEOUT: Duration = Duration::from_secs(75);
const HEAD_BYTES_MAX: usize = 64 * 1024;

/// How often a silent HTTP/2 client is pinged, so that the watches of a lost one are freed.
const PING_INTERVAL: Duration = Duration::from_secs(60);

const STREAM_WINDOW_BYTES: u32 = 512 * 1024;

/// h2 closes a connection whose buffered frames, at up to 256 bytes each, exceed half of this. A
/// burst of keep-alives must fill its stream's window first, which only makes the client wait.
const CONNECTION_WINDOW_BYTES: u32 = 64 * STREAM_WINDOW_BYTES;

/// Bounds the refusals that a client leaves unread. It is above the server's limits, because calls
/// beyond those should fail instead of waiting.
const HTTP2_STREAMS_MAX: u32 = 2 * (UNARY_CALLS_MAX + ETCD_STREAMS_MAX) as u32;

#[derive(Clone)]
struct Spawner;

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Spawner {
    fn execute(&self, task: F) {
        runtime::spawn(task);
    }
}

/// Opens a listener for [`Server::serve`].
///
/// # Errors
/// If the address is in use, or is not local.
pub fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(LISTEN_BACKLOG)
}

impl Server {
    /// Serves a listener. Dropping the future closes its connections. If it `is_exposed`, it
    /// refuses calls while authentication is disabled.
    pub async fn serve(
        self: Arc<Self>,
        listener: TcpListener,
        tls: Option<Arc<Tls>>,
        is_exposed: bool,
    ) {
        let serve = |socket, client: SocketAddr, slot| {
            let (server, memory) = (self.clone(), self.gateway.memory.clone());
            let outbox = Outbox::new(memory, self.probation.clone(), client.ip());
            let peer = Peer { common_name: None, is_exposed, outbox: outbox.clone() };
            let serving = self.clone().serve_connection(socket, slot, tls.clone(), peer);
            async move {
                tokio::select! {
                    biased;
                    ended = serving => return ended,
                    () = outbox.stalled() => {}
                }
                server
                    .acceptor
                    .log_closed(client, "memory is short, and the client is not reading");
                Ok(())
            }
        };
        self.acceptor.serve(listener, serve).await;
    }

    async fn serve_connection(
        self: Arc<Self>,
        socket: TcpStream,
        slot: Arc<Connection>,
        tls: Option<Arc<Tls>>,
        peer: Peer,
    ) -> io::Result<()> {
        let shutdown = self.acceptor.shutdown();
        let (stream, first_bytes, common_name) = tokio::select! {
            biased;
            opened = handshake(socket, tls) => opened?,
            () = shutdown.grace_ended() => return Ok(()),
        };
        // Clients keep one connection for all their calls, so it never counts as idle.
        let _busy = slot.begin_request();
        let peer = Peer { common_name, ..peer };
        let is_http2 = first_bytes.starts_with(HTTP2_PREFACE);
        let (reader, writer) = tokio::io::split(stream);
        let reader = Cursor::new(first_bytes).chain(reader);
        let respond =
            |request| self.clone().respond(peer.clone(), request).map(Ok::<_, Infallible>).boxed();
        let service = hyper::service::service_fn(respond);
        let served = if is_http2 {
            let mut http = http2::Builder::new(Spawner);
            http.max_concurrent_streams(HTTP2_STREAMS_MAX)
                .initial_stream_window_size(STREAM_WINDOW_BYTES)
                .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
            // A client that times out cancels all of its requests at once.
            http.max_pending_accept_reset_streams(UNARY_CALLS_MAX);
            http.timer(TokioTimer::new())
                .keep_alive_interval(PING_INTERVAL)
                .auto_date_header(false);
            let stream = TokioIo::new(tokio::io::join(Filtered::new(reader), writer));
            let connection = http.serve_connection(stream, service);
            after_other_tasks(
                shutdown.run(connection, http2::Connection::graceful_shutdown).boxed(),
            )
            .await
        } else {
            let mut http = http1::Builder::new();
            http.timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT);
            http.max_buf_size(HEAD_BYTES_MAX).title_case_headers(true);
            let connection =
                http.serve_connection(TokioIo::new(tokio::io::join(reader, writer)), service);
            shutdown.run(connection, http1::Connection::graceful_shutdown).await
        };
        served.map_err(io::Error::other)
    }
}

/// Lets the tasks that are ready run before each poll of a connection. Otherwise the first finished
/// call wakes it at once, and every response takes a packet of its own.
async fn after_other_tasks<T>(mut connection: BoxFuture<'_, T>) -> T {
    let mut has_yielded = false;
    std::future::poll_fn(|context| {
        if std::mem::take(&mut has_yielded) {
            return connection.as_mut().poll(context);
        }
        has_yielded = true;
        context.waker().wake_by_ref();
        std::task::Poll::Pending
    })
    .await
}

/// Returns the decrypted stream, enough of its bytes to tell the protocol, and the certified user.
async fn handshake(
    socket: TcpStream,
    tls: Option<Arc<Tls>>,
) -> io::Result<(Box<dyn Stream>, Vec<u8>, Option<Arc<str>>)> {
    let keep_alive = TcpKeepalive::new().with_time(TCP_KEEP_ALIVE).with_interval(TCP_KEEP_ALIVE);
    SockRef::from(&socket).set_tcp_keepalive(&keep_alive)?;
    let (mut stream, user) =
        aspen_listener::open(socket, tls.as_deref(), &["h2", "http/1.1"]).await?;
    let mut first_bytes = Vec::new();
    while first_bytes.len() < HTTP2_PREFACE.len() && HTTP2_PREFACE.starts_with(&first_bytes) {
        if stream.read_buf(&mut first_bytes).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok((stream, first_bytes, user))
}
