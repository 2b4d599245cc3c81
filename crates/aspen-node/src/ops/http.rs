//! Minimal HTTP/1.1 server (RFC 9112) for monitoring systems: one GET or HEAD a connection.

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime;
use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;

/// How many bytes a request's head may have; those of monitoring systems need a tenth of it.
const REQUEST_HEAD_BYTES_MAX: usize = 8 * 1024;

/// How long a client may take to send its request, and to read the answer. Monitoring systems are
/// near; a slower client only holds a connection that another needs.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(5);

/// How many connections are served at once; more are closed unanswered.
const CONNECTIONS_MAX: usize = 64;

/// How long to wait after a failed accept: without free file descriptors, the next one fails at
/// once.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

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
    Ok,
    BadRequest,
    NotFound,
    MethodNotAllowed,
    RequestTimeout,
    HeadTooLarge,
    Unavailable,
}

impl Status {
    fn line(self) -> &'static str {
        match self {
            Self::Ok => "200 OK",
            Self::BadRequest => "400 Bad Request",
            Self::NotFound => "404 Not Found",
            Self::MethodNotAllowed => "405 Method Not Allowed",
            Self::RequestTimeout => "408 Request Timeout",
            Self::HeadTooLarge => "431 Request Header Fields Too Large",
            Self::Unavailable => "503 Service Unavailable",
        }
    }
}

impl Response {
    /// An answer in words.
    pub(super) fn text(status: Status, body: &str) -> Self {
        Self { status, content_type: "text/plain; charset=utf-8", body: format!("{body}\n") }
    }

    fn into_bytes(self, method: &Method) -> Vec<u8> {
        let is_refused = self.status == Status::MethodNotAllowed;
        let allow = if is_refused { "Allow: GET, HEAD\r\n" } else { "" };
        let body = if *method == Method::Head { "" } else { &self.body };
        format!(
            "HTTP/1.1 {}\r\nContent-Type: {}\r\nContent-Length: {}\r\n{allow}\
             Cache-Control: no-store\r\nConnection: close\r\n\r\n{}",
            self.status.line(),
            self.content_type,
            self.body.len(),
            body
        )
        .into_bytes()
    }
}

/// How much of an answer a client wants.
#[derive(PartialEq, Eq)]
enum Method {
    Get,
    /// All but the body.
    Head,
}

/// Answers a path; `None` when there is nothing there.
pub(crate) type Route = dyn Fn(String) -> BoxFuture<'static, Option<Response>> + Send + Sync;

/// Serves until the future is dropped.
pub(crate) async fn serve(listener: TcpListener, route: Arc<Route>) {
    let slots = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::warn!(%error, "operations listener cannot accept");
                runtime::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let Ok(slot) = slots.clone().try_acquire_owned() else { continue };
        let route = route.clone();
        runtime::spawn(async move {
            serve_connection(stream, &*route, CLIENT_TIMEOUT).await;
            drop(slot);
        });
    }
}

/// Reads one request and answers it. Errors of the client are answered and not logged.
async fn serve_connection(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    route: &Route,
    client_timeout: Duration,
) {
    let (method, response) = match runtime::timeout(client_timeout, read_head(&mut stream)).await {
        Ok(Ok(head)) => match parse(&head) {
            Ok((method, path)) => (method, answer(path, route).await),
            Err(refusal) => (Method::Get, refusal),
        },
        Ok(Err(Some(refusal))) => (Method::Get, refusal),
        Ok(Err(None)) => return,
        Err(_) => {
            (Method::Get, Response::text(Status::RequestTimeout, "the request took too long"))
        }
    };
    let bytes = response.into_bytes(&method);
    let write = async {
        stream.write_all(&bytes).await?;
        stream.shutdown().await
    };
    let _ = runtime::timeout(client_timeout, write).await;
}

/// The bytes up to the empty line; an error without a response when the client went away.
async fn read_head(stream: &mut (impl AsyncRead + Unpin)) -> Result<Vec<u8>, Option<Response>> {
    let mut head = Vec::new();
    let mut chunk = [0; 1024];
    while !head.windows(4).any(|window| window == b"\r\n\r\n") {
        match stream.read(&mut chunk).await {
            Ok(0) | Err(_) => return Err(None),
            Ok(len) => head.extend_from_slice(&chunk[..len]),
        }
        if head.len() > REQUEST_HEAD_BYTES_MAX {
            let text = format!("more than {REQUEST_HEAD_BYTES_MAX} bytes of request head");
            return Err(Some(Response::text(Status::HeadTooLarge, &text)));
        }
    }
    Ok(head)
}

/// The method and path of a request, or the refusal of a request that this server does not support.
fn parse(head: &[u8]) -> Result<(Method, String), Response> {
    let line = head.split(|byte| *byte == b'\r').next().unwrap_or_default();
    let words: Vec<&str> = std::str::from_utf8(line).unwrap_or_default().split(' ').collect();
    let [method, target, version] = words[..] else {
        return Err(Response::text(Status::BadRequest, "the request line is malformed"));
    };
    if !version.starts_with("HTTP/1.") || !target.starts_with('/') {
        return Err(Response::text(Status::BadRequest, "this is an HTTP/1.1 server"));
    }
    let method = match method {
        "GET" => Method::Get,
        "HEAD" => Method::Head,
        _ => {
            let text = "only GET and HEAD are served here";
            return Err(Response::text(Status::MethodNotAllowed, text));
        }
    };
    Ok((method, target.split('?').next().unwrap_or_default().to_owned()))
}

async fn answer(path: String, route: &Route) -> Response {
    route(path).await.unwrap_or_else(|| {
        Response::text(Status::NotFound, "there are /health, /ready, /metrics and /peer")
    })
}
