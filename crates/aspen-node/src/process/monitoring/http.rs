//! The HTTP/1.1 server for monitoring systems: one GET or HEAD per connection.

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use aspen_core::{runtime, web_page};
use aspen_listener::{Acceptor, Connection};
use futures_util::future::{BoxFuture, FutureExt};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, header};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpListener;

/// How many bytes a request's head may have; those of monitoring systems need a tenth of it.
const REQUEST_HEAD_BYTES_MAX: usize = 8 * 1024;

/// How long a client may take to send its request. Monitoring systems are near; a slower client
/// only holds a connection that another needs.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(5);
const TOO_SLOW: &[u8] = b"HTTP/1.1 408 Request Timeout\r\nConnection: close\r\n\r\n";

/// How much longer the response may take to be computed and read.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// How many connections are served at once; more are closed unanswered.
const CONNECTIONS_MAX: usize = 64;

/// An answer.
#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) status: Status,
    pub(crate) content_type: &'static str,
    pub(crate) body: String,
}

/// The status lines in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    Ok = 200,
    BadRequest = 400,
    Forbidden = 403,
    NotFound = 404,
    MethodNotAllowed = 405,
    Unavailable = 503,
}

impl Response {
    /// An answer in words.
    pub(super) fn text(status: Status, body: &str) -> Self {
        Self { status, content_type: "text/plain; charset=utf-8", body: format!("{body}\n") }
    }

    fn into_http(self) -> hyper::http::Result<hyper::Response<String>> {
        let mut response = hyper::Response::builder()
            .status(self.status as u16)
            .header(header::CONTENT_TYPE, self.content_type)
            .header(header::CACHE_CONTROL, "no-store");
        if self.status == Status::MethodNotAllowed {
            response = response.header(header::ALLOW, "GET, HEAD");
        }
        response.body(self.body)
    }
}

/// Answers a path; `None` when there is nothing there.
pub(crate) type Route = dyn Fn(String) -> BoxFuture<'static, Option<Response>> + Send + Sync;

/// Serves until the future is dropped.
pub(crate) async fn serve(listener: TcpListener, route: Arc<Route>) {
    let serve = |stream, _, slot: Arc<Connection>| {
        let (busy, route) = (slot.begin_request(), route.clone());
        async move {
            serve_connection(stream, &*route, CLIENT_TIMEOUT).await;
            drop(busy);
            Ok(())
        }
    };
    Acceptor::new("the operations listener", CONNECTIONS_MAX).serve(listener, serve).await;
}

/// Reads one request and answers it. Errors of the client are answered and not logged.
async fn serve_connection(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    route: &Route,
    client_timeout: Duration,
) {
    let service = service_fn(|request| answer(request, route).map(Response::into_http));
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(client_timeout);
    http.keep_alive(false).half_close(true).title_case_headers(true);
    http.max_buf_size(REQUEST_HEAD_BYTES_MAX);
    let serving = async {
        let served = http.serve_connection(TokioIo::new(&mut stream), service).await;
        // hyper would close the connection without a response.
        if served.is_err_and(|error| error.is_timeout()) {
            let _ = stream.write_all(TOO_SLOW).await;
        }
    };
    let _ = runtime::timeout(client_timeout + RESPONSE_TIMEOUT, serving).await;
}

async fn answer(request: Request<Incoming>, route: &Route) -> Response {
    if let Err(refusal) = web_page::check(|name| Some(request.headers().get(name)?.as_bytes())) {
        return Response::text(Status::Forbidden, &refusal.to_string());
    }
    if request.method() != Method::GET && request.method() != Method::HEAD {
        return Response::text(Status::MethodNotAllowed, "only GET and HEAD are served here");
    }
    if !request.uri().path().starts_with('/') {
        return Response::text(Status::BadRequest, "the request has no path");
    }
    route(request.uri().path().to_owned()).await.unwrap_or_else(|| {
        Response::text(Status::NotFound, "there are /health, /ready, /metrics and /peer")
    })
}
