//! etcd's plain HTTP endpoints: version, health and metrics.

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue};
use hyper::{Method, StatusCode};
use serde_json::json;
use tonic::body::Body;

use super::{Peer, Request, Response, Server, health};
use crate::ETCD_VERSION;

pub(super) const JSON: &str = "application/json";
pub(super) const TEXT: &str = "text/plain; charset=utf-8";

pub(super) async fn respond(server: &Server, peer: Peer, request: Request) -> Response {
    let (path, query) = (request.uri().path(), request.uri().query().unwrap_or_default());
    let checks = health::checks(path);
    if checks.is_none() && !matches!(path, "/version" | "/metrics" | "/health") {
        return response(StatusCode::NOT_FOUND, TEXT, "Not Found\n");
    }
    if request.method() != Method::GET && request.method() != Method::HEAD {
        return method_not_allowed("GET, HEAD");
    }
    if peer.outbox.is_blocked() {
        return response(StatusCode::TOO_MANY_REQUESTS, TEXT, "Too Many Requests\n");
    }
    let is_guarded = peer.is_exposed && path != "/version" && !path.starts_with("/livez");
    if is_guarded && !server.gateway.policy(true).await.is_ok_and(|policy| policy.is_enabled()) {
        let reason = "this URL serves only while authentication is known to be enabled\n";
        return response(StatusCode::SERVICE_UNAVAILABLE, TEXT, reason);
    }
    let status = |is_well| if is_well { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    match path {
        "/version" => {
            let versions = json!({"etcdserver": ETCD_VERSION, "etcdcluster": ETCD_VERSION});
            response(StatusCode::OK, JSON, versions.to_string())
        }
        "/metrics" => {
            let (content_type, text) = (server.metrics_page)().await;
            response(StatusCode::OK, content_type, text)
        }
        "/health" => {
            let reason = health::problem(&server.gateway, query).await.unwrap_or_default();
            let health = json!({"health": reason.is_empty().to_string(), "reason": reason});
            response(status(reason.is_empty()), JSON, health.to_string())
        }
        _ => {
            let (is_well, text) =
                health::run(&server.gateway, checks.unwrap_or_default(), query).await;
            response(status(is_well), TEXT, text)
        }
    }
}

pub(super) fn response(
    status: StatusCode,
    content_type: &'static str,
    body: impl Into<Bytes>,
) -> Response {
    let mut response = Response::new(Body::new(Full::new(body.into())));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

pub(super) fn method_not_allowed(allowed: &'static str) -> Response {
    let mut response = response(StatusCode::METHOD_NOT_ALLOWED, TEXT, "Method Not Allowed\n");
    response.headers_mut().insert(ALLOW, HeaderValue::from_static(allowed));
    response
}
