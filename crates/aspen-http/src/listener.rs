//! Accepts connections, and drains them at a shutdown.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime;
use axum::Router;
use futures_util::future::BoxFuture;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};

use crate::{Server, Tls, dispatch};

/// Limits the TLS handshake, the arrival of a request's headers, and the idle time before them.
const HEAD_TIMEOUT: Duration = Duration::from_secs(10);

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
    tokio::select! {
        () = stop => {}
        () = accept(&server, listener, tls) => {}
        () = server.clients.maintain() => {}
    }
    server.stopping.send_replace(true);
    let drained = async {
        server.limits.connections.idle().await;
        server.limits.requests.idle().await;
    };
    if runtime::timeout(DRAIN_TIMEOUT, drained).await.is_err() {
        tracing::error!("stopping with unfinished requests");
    }
    server.clients.close().await;
}

async fn accept(server: &Arc<Server>, listener: TcpListener, tls: Option<Tls>) {
    let router = dispatch::router(server);
    loop {
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::error!(%error, "cannot accept a connection");
                runtime::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let Ok(permit) = server.limits.connections.take(1) else { continue };
        let (server, router, tls) = (server.clone(), router.clone(), tls.clone());
        runtime::spawn(async move {
            if let Ok(Ok(socket)) = runtime::timeout(HEAD_TIMEOUT, open(stream, tls)).await {
                serve_connection(&server, router, socket).await;
            }
            drop(permit);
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

async fn serve_connection(server: &Server, router: Router, mut socket: Box<dyn Socket>) {
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT);
    // Without `writev`, hyper copies a response and releases its share of the memory limit early.
    builder.max_buf_size(HTTP_HEAD_BYTES_MAX).writev(true);
    let served = {
        let service = TowerToHyperService::new(router);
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
