//! The steps that every request takes before and after its handler.

use std::sync::Arc;

use aspen_core::{runtime, web_page};
use axum::Router;
use axum::extract::Request;
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, Method};
use axum::response::Response;
use axum::routing::on;
use serde_json::json;

use crate::call::Call;
use crate::clients::Caller;
use crate::problem::{Code, Problem, Result};
use crate::reply::Reply;
use crate::routes::{Kind, ROUTES, Route};
use crate::{Server, console, idempotency};

pub(crate) const OPENAPI: &str = include_str!("../openapi.yaml");

#[derive(Clone, Copy)]
enum Target {
    Route(&'static Route),
    OtherMethod,
    OtherPath,
}

pub(crate) fn router(server: &Arc<Server>) -> Router {
    // All routes share one handler type, so axum's generic code is compiled once.
    let handler = |target| {
        let server = server.clone();
        move |request: Request| respond(server.clone(), target, request)
    };
    let routed = ROUTES.iter().fold(Router::new(), |router, route| {
        router.route(route.path, on(route.method, handler(Target::Route(route))))
    });
    routed
        .method_not_allowed_fallback(handler(Target::OtherMethod))
        .fallback(handler(Target::OtherPath))
        .with_state(())
}

async fn respond(server: Arc<Server>, target: Target, request: Request) -> Response {
    answer(server, target, request).await.unwrap_or_else(Reply::from).into_response()
}

async fn answer(server: Arc<Server>, target: Target, request: Request) -> Result<Reply> {
    check_sender(&server, request.headers())?;
    match target {
        Target::Route(route) if request.headers().contains_key(idempotency::HEADER) => {
            Ok(idempotency::finish(route, call(server, route, request).await))
        }
        Target::Route(route) => call(server, route, request).await,
        Target::OtherMethod => Err(Code::MethodNotAllowed.because("see the Allow header")),
        Target::OtherPath => without_ticket(&server, &request),
    }
}

/// Refuses foreign web pages. Only browsers use the console.
fn check_sender(server: &Server, headers: &HeaderMap) -> Result<()> {
    let header = |name: &str| Some(headers.get(name)?.as_bytes());
    let verdict = match server.console {
        Some(_) => web_page::check_browser(header),
        None => web_page::check(header),
    };
    verdict.map_err(|refusal| Code::Denied.because(refusal))
}

fn without_ticket(server: &Server, request: &Request) -> Result<Reply> {
    let is_get = matches!(*request.method(), Method::GET | Method::HEAD);
    let reply = match (request.uri().path(), &server.console) {
        ("/health", _) if is_get => Some(json!({"status": "ok"}).into()),
        ("/openapi.yaml", _) if is_get => Some(Reply::new("application/yaml", OPENAPI)),
        ("/session", Some(console)) if request.method() == Method::POST => {
            Some(console.sign_in(bearer(request.headers())?)?)
        }
        (path, Some(_)) if is_get => console::file(path),
        _ => None,
    };
    reply.ok_or_else(|| Code::NoRoute.because("there is no such route; see /openapi.yaml"))
}

async fn call(server: Arc<Server>, route: &'static Route, request: Request) -> Result<Reply> {
    let (head, body) = request.into_parts();
    let has_key = route.writes() && head.headers.contains_key(idempotency::HEADER);
    let caller = authenticate(&server, &head.headers).await?;
    let mut call = Call::new(server.clone(), caller, route, head, body)?;
    let handling = async move {
        match handle(&mut call, route).await {
            Err(problem) => Err(refine(problem, &call.caller, route).await),
            reply => reply,
        }
    };
    if route.is_cancellable() && !has_key {
        return handling.await;
    }
    runtime::spawn(handling)
        .await
        .map_err(|error| Code::Internal.because(error).uncertain(route.writes()))?
}

async fn handle(call: &mut Call, route: &Route) -> Result<Reply> {
    let _query = match route.kind {
        Kind::Query => {
            // A slow upload must not hold one of the few permits.
            call.receive_early().await?;
            Some(call.caller.limits.queries.take_soon().await?)
        }
        _ => None,
    };
    if route.writes() {
        call.idempotency = Box::pin(idempotency::Idempotency::of_request(call)).await?;
    }
    let reply = match call.idempotency.take_if(|_| !route.is_one_commit()) {
        Some(idempotency) => Box::pin(idempotency.run_in_steps((route.handler)(call))).await,
        None => match ((route.handler)(call).await, &call.idempotency) {
            (Err(problem), Some(idempotency)) => Box::pin(idempotency.settle(problem)).await,
            (reply, _) => reply,
        },
    };
    if let Some(snapshot) = &call.snapshot {
        snapshot.check_expiry()?;
    }
    reply?.held_in(&call.caller.limits.memory).map_err(|problem| problem.uncertain(true))
}

async fn refine(problem: Problem, caller: &Caller, route: &Route) -> Problem {
    let mut problem = Box::pin(caller.explain_denial(problem)).await;
    // A snapshot's locks can have an unknown outcome too, but they change no data.
    problem.may_have_applied &= route.writes();
    problem
}

async fn authenticate(server: &Server, headers: &HeaderMap) -> Result<Arc<Caller>> {
    let bearer = bearer(headers)?;
    let Some(console) = &server.console else { return server.clients.for_bearer(bearer).await };
    console.check_session(bearer)?;
    server.clients.own().await
}

fn bearer(headers: &HeaderMap) -> Result<&str> {
    match headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok()?.split_once(' ')) {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => Ok(token),
        _ => Err(Code::Unauthorized.because("send the header `Authorization: Bearer TICKET`")),
    }
}
