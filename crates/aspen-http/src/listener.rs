//! Serves connections, and drains them at a shutdown.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use aspen_core::runtime;
use aspen_listener::{Busy, Connection, Shutdown, Stream};
use axum::Router;
use axum::body::{Body, HttpBody};
use bytes::Bytes;
use futures_util::TryFutureExt;
use futures_util::future::BoxFuture;
use hyper::Request;
use hyper::body::{Frame, Incoming, SizeHint};
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};

use crate::{Server, Tls, dispatch};

/// The time until the next request's headers are complete. Load balancers and connection pools
/// must close first, or their next request can cross the close. They wait up to 10 minutes.
const IDLE_CONNECTION_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// The request line and headers. A percent-encoded key takes up to 24 KiB.
const HTTP_HEAD_BYTES_MAX: usize = 64 * 1024;

/// How long a peer may leave a response unread.
#[cfg(target_os = "linux")]
const SEND_TIMEOUT: Duration = Duration::from_secs(30);

/// Longer than a request that waits for a lock and then for a failover.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(45);

const LINGER: Duration = Duration::from_secs(1);

/// A response body whose connection is busy until it ends.
struct BusyBody {
    body: Body,
    _busy: Busy,
}

pub(crate) async fn serve(
    server: Arc<Server>,
    listener: TcpListener,
    tls: Option<Tls>,
    stop: BoxFuture<'_, ()>,
) {
    let (router, tls) = (dispatch::router(&server), tls.map(Arc::new));
    let accepting = server.acceptor.serve(listener, |socket, _, slot| {
        serve_connection(socket, slot, tls.clone(), router.clone(), server.acceptor.shutdown())
    });
    tokio::select! {
        () = accepting => {}
        () = drain_after(stop, &server) => {}
    }
    server.clients.close().await;
}

async fn drain_after(stop: BoxFuture<'_, ()>, server: &Arc<Server>) {
    tokio::select! {
        () = stop => {}
        () = server.clients.maintain() => {}
    }
    let drained = async {
        server.acceptor.drain().await;
        server.limits.requests.budget.idle().await;
    };
    if runtime::timeout(DRAIN_TIMEOUT, drained).await.is_err() {
        tracing::error!("stopping with unfinished requests");
    }
}

async fn serve_connection(
    socket: TcpStream,
    slot: Arc<Connection>,
    tls: Option<Arc<Tls>>,
    router: Router,
    shutdown: Shutdown,
) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    socket2::SockRef::from(&socket).set_tcp_user_timeout(Some(SEND_TIMEOUT))?;
    let (mut socket, _) = aspen_listener::open(socket, tls.as_deref(), &[]).await?;
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(IDLE_CONNECTION_TIMEOUT);
    // Without `writev`, hyper copies a response and releases its share of the memory limit early.
    builder.max_buf_size(HTTP_HEAD_BYTES_MAX).writev(true);
    let router = TowerToHyperService::new(router);
    let service = service_fn(move |request: Request<Incoming>| {
        let _busy = slot.begin_request();
        router.call(request).map_ok(|response| response.map(|body| BusyBody { body, _busy }))
    });
    let connection = builder.serve_connection(TokioIo::new(&mut socket), service);
    shutdown
        .run(connection, http1::Connection::graceful_shutdown)
        .await
        .map_err(io::Error::other)?;
    // Closing with unread input resets the connection, and the peer may lose its refusal.
    let _ = runtime::timeout(LINGER, discard_input(socket)).await;
    Ok(())
}

async fn discard_input(mut socket: Box<dyn Stream>) {
    let mut buffer = vec![0; 16 * 1024];
    while let Ok(1..) = socket.read(&mut buffer).await {}
}

impl HttpBody for BusyBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
