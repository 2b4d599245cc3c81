//! The listener: gRPC, JSON and etcd's HTTP endpoints on one port.

mod authority;
mod call;
mod connection;
mod format;
mod grpc;
mod health;
mod http;
mod json;
mod methods;
mod metrics;
mod outbox;
mod shutdown;
mod snapshot;
mod tls;

use std::sync::Arc;

use aspen_core::memory::Budget;
use aspen_core::runtime::watch;
use aspen_core::trace::LogLimit;
use aspen_core::web_page;
use futures_util::future::BoxFuture;
use http_body_util::BodyExt;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::Incoming;
use hyper::header::{CONTENT_LENGTH, CONTENT_TYPE};
use tonic::body::Body;

use crate::Gateway;
#[doc(hidden)]
pub use authority::AuthorityFilter;
pub use connection::bind;
pub use metrics::{CallMetrics, MethodMetrics};
use outbox::{Outbox, Probation, Unsent};
pub use tls::{Expiry, Tls};

type Request = hyper::Request<Incoming>;
type Response = hyper::Response<Body>;
type MeteredResponse = hyper::Response<UnsyncBoxBody<Unsent, tonic::Status>>;

/// Returns the content type and the text of `/metrics`.
pub type MetricsPage = Box<dyn Fn() -> BoxFuture<'static, (&'static str, String)> + Send + Sync>;

const ETCD_CONNECTIONS_MAX: usize = 10_000;

/// Streams have their own limit, because they stay open and must not lock other calls out.
const UNARY_CALLS_MAX: usize = 10_000;
const ETCD_STREAMS_MAX: usize = 20_000;

/// What the connection shows about a client.
#[derive(Clone)]
struct Peer {
    common_name: Option<Arc<str>>,
    is_exposed: bool,
    outbox: Arc<Outbox>,
}

/// Serves a gateway on any number of listeners.
pub struct Server {
    gateway: Arc<Gateway>,
    metrics: Arc<CallMetrics>,
    metrics_page: MetricsPage,
    connections: Budget,
    unary_calls: Budget,
    streams: Budget,
    probation: Arc<Probation>,
    /// Every connection and call has a receiver.
    is_stopping: watch::Sender<bool>,
    tls_failures: LogLimit,
    disconnections: LogLimit,
}

impl Server {
    /// Creates a server that counts its calls in `metrics`.
    pub fn new(gateway: Arc<Gateway>, metrics: Arc<CallMetrics>, page: MetricsPage) -> Arc<Self> {
        let [connections, unary_calls, streams] =
            [ETCD_CONNECTIONS_MAX, UNARY_CALLS_MAX, ETCD_STREAMS_MAX]
                .map(Budget::new);
        Arc::new(Self {
            gateway,
            metrics,
            metrics_page: page,
            connections,
            unary_calls,
            streams,
            probation: Arc::default(),
            is_stopping: watch::Sender::new(false),
            tls_failures: LogLimit::default(),
            disconnections: LogLimit::default(),
        })
    }

    async fn respond(self: Arc<Self>, peer: Peer, request: Request) -> MeteredResponse {
        let (outbox, is_head) = (peer.outbox.clone(), request.method() == hyper::Method::HEAD);
        let content_type = request.headers().get(CONTENT_TYPE).and_then(|it| it.to_str().ok());
        let admitted = web_page::check(|name| Some(request.headers().get(name)?.as_bytes()));
        let mut response = if let Err(refusal) = admitted {
            http::response(hyper::StatusCode::FORBIDDEN, http::TEXT, format!("{refusal}\n"))
        } else if content_type.is_some_and(|it| it.starts_with(grpc::MEDIA_TYPE)) {
            grpc::respond(&self, peer, request).await
        } else if let Some(method) = methods::by_json_path(request.uri().path()) {
            Box::pin(json::respond(&self, method, peer, request)).await
        } else {
            Box::pin(http::respond(&self, peer, request)).await
        };
        // A mapped body does not know its length.
        if let Some(len @ 1..) = hyper::body::Body::size_hint(response.body()).exact() {
            response.headers_mut().insert(CONTENT_LENGTH, len.into());
        }
        response.map(|body| {
            // hyper omits the body only for HTTP/1.
            let body = if is_head { Body::empty() } else { body };
            body.map_frame(move |frame| frame.map_data(|data| outbox.meter(data))).boxed_unsync()
        })
    }
}
