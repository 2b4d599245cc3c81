//! Accepts connections, and drains them at a shutdown.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime;
use axum::Router;
use futures_util::TryFutureExt;
use futures_util::future::BoxFuture;
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};

use crate::connections::{BusyBody, Connection, Connections};
use crate::limits::HTTP_CONNECTIONS_MAX;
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
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Either kind of stream, so that hyper's connection is compiled once.
trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

pub(crate) async fn serve(
    server: Arc<Server>,
    listener: TcpListener,
    tls: Option<Tls>,
    stop: BoxFuture<'_, ()>,
) {
    let connections = Connections::new(HTTP_CONNECTIONS_MAX);
    tokio::select! {
        () = stop => {}
        () = accept(&server, &connections, listener, tls) => {}
        () = server.clients.maintain() => {}
    }
    server.stopping.send_replace(true);
    let drained = async {
        connections.limit.idle().await;
        server.limits.requests.budget.idle().await;
    };
    if runtime::timeout(DRAIN_TIMEOUT, drained).await.is_err() {
        tracing::error!("stopping with unfinished requests");
    }
    server.clients.close().await;
}

async fn accept(
    server: &Arc<Server>,
    connections: &Arc<Connections>,
    listener: TcpListener,
    tls: Option<Tls>,
) {
    let router = dispatch::router(server);
    loop {
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::error!(%error, "cannot accept a connection");
                // The process may be out of file descriptors.
                connections.evict();
                runtime::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let Some(slot) = connections.admit().await else { continue };
        let (server, router, tls) = (server.clone(), router.clone(), tls.clone());
        runtime::spawn(async move {
            let serving = async {
                if let Ok(socket) = open(stream, tls).await {
                    serve_connection(&server, router, slot.clone(), socket).await;
                }
            };
            tokio::select! {
                biased;
                () = slot.expired() => {}
                () = serving => {}
            }
        });
    }
}

async fn open(stream: TcpStream, tls: Option<Tls>) -> io::Result<Box<dyn Socket>> {
    let options = SockRef::from(&stream);
    options.set_tcp_nodelay(true)?;
    #[cfg(target_os = "linux")]
    options.set_tcp_user_timeout(Some(SEND_TIMEOUT))?;
    Ok(match tls {
        Some(Tls(acceptor)) => Box::new(acceptor.accept(stream).await?),
        None => Box::new(stream),
    })
}

async fn serve_connection(
    server: &Server,
    router: Router,
    slot: Arc<Connection>,
    mut socket: Box<dyn Socket>,
) {
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(IDLE_CONNECTION_TIMEOUT);
    // Without `writev`, hyper copies a response and releases its share of the memory limit early.
    builder.max_buf_size(HTTP_HEAD_BYTES_MAX).writev(true);
    let served = {
        let router = TowerToHyperService::new(router);
        let service = service_fn(move |request: Request<Incoming>| {
            let _busy = slot.begin_request();
            router.call(request).map_ok(|response| response.map(|body| BusyBody { body, _busy }))
        });
        let mut connection = pin!(builder.serve_connection(TokioIo::new(&mut socket), service));
        tokio::select! {
            biased;
            served = connection.as_mut() => served,
            () = server.stopped() => {
                connection.as_mut().graceful_shutdown();
                connection.await
            }
        }
    };
    match served {
        // Closing with unread input resets the connection, and the peer may lose its refusal.
        Ok(()) => drop(runtime::timeout(LINGER, discard_input(socket)).await),
        Err(error) => tracing::debug!(%error, "a connection failed"),
    }
}

async fn discard_input(mut socket: Box<dyn Socket>) {
    let mut buffer = vec![0; 16 * 1024];
    while let Ok(1..) = socket.read(&mut buffer).await {}
}
