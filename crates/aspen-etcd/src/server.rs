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
mod snapshot;

use std::sync::Arc;

use aspen_core::runtime::memory::Budget;
use aspen_core::web_page;
use aspen_listener::Acceptor;
pub use aspen_listener::Tls;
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
    acceptor: Acceptor,
    unary_calls: Budget,
    streams: Budget,
    probation: Arc<Probation>,
}

impl Server {
    /// Creates a server that counts its calls in `metrics`.
    pub fn new(gateway: Arc<Gateway>, metrics: Arc<CallMetrics>, page: MetricsPage) -> Arc<Self> {
        Arc::new(Self {
            gateway,
            metrics,
            metrics_page: page,
            acceptor: Acceptor::new("the etcd gateway", ETCD_CONNECTIONS_MAX),
            unary_calls: Budget::new(UNARY_CALLS_MAX),
            streams: Budget::new(ETCD_STREAMS_MAX),
            probation: Arc::default(),
        })
    }

    /// Closes the listeners, tells clients to go elsewhere and ends their endless streams. Returns
    /// when all calls have finished. A client can delay that, so the caller must limit the wait.
    pub async fn drain(&self) {
        self.acceptor.drain().await;
        self.gateway.candidacies.closed().await;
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
