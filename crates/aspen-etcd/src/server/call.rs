//! One call in either format: its limits, its need for a leader, and its metrics.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;
use std::time::Duration;

use aspen_core::runtime;
use aspen_core::runtime::memory::Permit;
use aspen_listener::Shutdown;
use bytes::Bytes;
use futures_util::future::FutureExt;
use futures_util::stream::{self, Stream, StreamExt, TryStreamExt};
use http_body_util::BodyExt;
use hyper::HeaderMap;
use hyper::body::Incoming;
use parking_lot::Mutex;

use super::format::Format;
use super::methods::{Handler, Method};
use super::metrics::CallTimer;
use super::{Outbox, Peer, Server};
use crate::Messages;
use crate::auth::Principal;
use crate::error::{Code, Error, Result, require};
use crate::gateway::SMALL_MESSAGE_BYTES;

/// How long a client may be silent within a request, except on a bidirectional stream.
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(10);

/// As in etcd, a message may exceed `max_request_bytes` by this much before the transport refuses.
const MESSAGE_OVERHEAD_BYTES: usize = 512 * 1024;

const TOKEN_HEADERS: [&str; 4] =
    ["token", "grpc-metadata-token", "authorization", "grpc-metadata-authorization"];

pub(super) enum Responses {
    One(Bytes),
    Many(Messages<Bytes>),
}

pub(super) struct Call {
    principal: Arc<Principal>,
    method: &'static Method,
    requires_leader: bool,
    timer: CallTimer,
    /// The memory of the request, which is in use until the call ends.
    memory: Arc<Mutex<Permit>>,
    outbox: Arc<Outbox>,
    shutdown: Shutdown,
    _slot: Permit,
}

impl Call {
    pub(super) fn admit(
        server: &Server,
        method: &'static Method,
        peer: Peer,
        headers: &HeaderMap,
    ) -> Result<Self> {
        let mut timer = CallTimer::start(&server.metrics, method);
        let slots = if method.is_lasting() { &server.streams } else { &server.unary_calls };
        let _slot =
            require(method.is_urgent() || !peer.outbox.is_blocked(), Error::TOO_MANY_REQUESTS)
                .and_then(|()| Ok(slots.try_take(1)?))
                .inspect_err(|error| timer.end_with(Some(error)))?;
        let is_set = |name| headers.get(name).is_some_and(|value| value == "true");
        let requires_leader = is_set("hasleader") || is_set("grpc-metadata-hasleader");
        let memory = Arc::new(Mutex::new(server.gateway.memory.empty_permit()));
        let token = TOKEN_HEADERS.into_iter().find_map(|name| headers.get(name));
        let token = token
            .map(|it| it.to_str().unwrap_or_default().trim_start_matches("Bearer ").to_owned());
        let principal = Arc::new(Principal {
            gateway: server.gateway.clone(),
            method: method.name,
            token,
            common_name: peer.common_name,
            is_exposed: peer.is_exposed,
            was_accepted: false.into(),
        });
        Ok(Self {
            principal,
            method,
            requires_leader,
            timer,
            memory,
            outbox: peer.outbox,
            shutdown: server.acceptor.shutdown(),
            _slot,
        })
    }

    pub(super) fn has_many_requests(&self) -> bool {
        matches!(self.method.handler, Handler::BidiStream(_))
    }

    pub(super) fn message_bytes_max(&self) -> usize {
        match self.has_many_requests() {
            true => SMALL_MESSAGE_BYTES,
            false => self.principal.gateway.options.max_request_bytes + MESSAGE_OVERHEAD_BYTES,
        }
    }

    /// Returns the chunks of the body, which count against the memory limit as they arrive.
    pub(super) fn receive(&self, body: Incoming) -> Messages<Bytes> {
        let chunks = body.into_data_stream().map_err(|error| Error::new(Code::Canceled, error));
        let metrics = self.timer.metrics.clone();
        let chunks = chunks.inspect_ok(move |chunk| {
            metrics.received_bytes.fetch_add(chunk.len() as u64, Relaxed);
        });
        if self.has_many_requests() { chunks.boxed() } else { self.charge(limit_silence(chunks)) }
    }

    /// Counts the parts of a single request against the memory limit.
    pub(super) fn charge(
        &self,
        parts: impl Stream<Item = Result<Bytes>> + Send + 'static,
    ) -> Messages<Bytes> {
        let memory = self.memory.clone();
        let counted = parts.map(move |part| {
            let part = part?;
            memory.lock().try_grow(part.len(), SMALL_MESSAGE_BYTES)?;
            Ok(part)
        });
        counted.boxed()
    }

    pub(super) async fn run(
        mut self,
        format: Format,
        requests: Messages<Bytes>,
    ) -> Result<Responses> {
        let gateway = &self.principal.gateway;
        let started = tokio::select! {
            biased;
            () = gateway.leader_lost(), if self.requires_leader && self.is_cancellable() => {
                Err(Error::NO_LEADER)
            }
            started = self.start(format, requests) => started,
            () = self.shutdown.grace_ended(), if self.method.is_endless() => Err(Error::STOPPED),
        };
        match started {
            Ok(Responses::Many(responses)) => Ok(Responses::Many(self.follow(responses))),
            ended => {
                if let Ok(Responses::One(response)) = &ended {
                    self.timer.count_response(response);
                }
                self.timer.end_with(ended.as_ref().err());
                ended
            }
        }
    }

    /// `no leader` means that nothing happened, so it must not interrupt a write.
    fn is_cancellable(&self) -> bool {
        self.method.is_lasting() || self.principal.gateway.leader_lost().now_or_never().is_some()
    }

    async fn start(&self, format: Format, requests: Messages<Bytes>) -> Result<Responses> {
        let principal = self.principal.clone();
        Ok(match self.method.handler {
            Handler::Unary(run) => {
                Responses::One(run(principal, format, one(requests).await?).await?)
            }
            Handler::ServerStream(run) => {
                Responses::Many(run(principal, format, one(requests).await?).await?)
            }
            Handler::BidiStream(run) => {
                principal.check_listener().await?;
                Responses::Many(run(principal, format, requests))
            }
        })
    }

    /// Returns once the client should resume its stream on another member.
    fn interrupted(&self) -> impl Future<Output = Error> + use<> {
        let (gateway, shutdown) = (self.principal.gateway.clone(), self.shutdown.clone());
        let (requires_leader, is_endless) = (self.requires_leader, self.method.is_endless());
        async move {
            tokio::select! {
                biased;
                () = gateway.leader_lost(), if requires_leader => Error::NO_LEADER,
                () = shutdown.begun(), if is_endless => Error::STOPPED,
                else => std::future::pending().await,
            }
        }
    }

    /// Keeps the call open until its responses end or fail, or it is interrupted.
    fn follow(mut self, responses: Messages<Bytes>) -> Messages<Bytes> {
        let is_urgent = self.method.is_urgent();
        let next = move |(mut responses, outbox): (Messages<Bytes>, Arc<Outbox>)| async move {
            if !is_urgent {
                outbox.unblocked().await;
            }
            Some((responses.next().await?, (responses, outbox)))
        };
        let mut responses = stream::unfold((responses, self.outbox.clone()), next).boxed();
        let mut interrupted = self.interrupted().boxed();
        let mut has_ended = false;
        let followed = stream::poll_fn(move |context| {
            // Captures the whole call, with its slot.
            let call = &mut self;
            if has_ended {
                return None.into();
            }
            let next = match interrupted.poll_unpin(context) {
                Poll::Ready(error) => Some(Err(error)),
                Poll::Pending => std::task::ready!(responses.poll_next_unpin(context)),
            };
            if let Some(Ok(response)) = &next {
                call.timer.count_response(response);
            } else {
                has_ended = true;
                call.timer.end_with(next.as_ref().and_then(|failed| failed.as_ref().err()));
            }
            next.into()
        });
        followed.boxed()
    }
}

/// Receives the only request. Responding before its stream has ended would reset that stream.
async fn one(mut requests: Messages<Bytes>) -> Result<Bytes> {
    let not_one = || Error::invalid("the call takes exactly one request");
    let request = requests.try_next().await?.ok_or_else(not_one)?;
    requests.try_next().await?.map_or(Ok(request), |_| Err(not_one()))
}

/// A limit on the whole request would fail large ones on slow links.
fn limit_silence(
    chunks: impl Stream<Item = Result<Bytes>> + Unpin,
) -> impl Stream<Item = Result<Bytes>> {
    stream::try_unfold(chunks, |mut chunks| async move {
        let chunk =
            runtime::timeout(RECEIVE_TIMEOUT, chunks.try_next()).await.map_err(|_| {
                let detail =
                    format!("the rest of the request did not arrive within {RECEIVE_TIMEOUT:?}");
                Error::new(Code::DeadlineExceeded, detail)
            })??;
        Ok(chunk.map(|chunk| (chunk, chunks)))
    })
}

pub(super) fn message_too_large(bytes_max: usize) -> Error {
    let detail = format!("grpc: received message larger than max ({bytes_max} bytes)");
    Error::new(Code::ResourceExhausted, detail)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_request_fails_only_when_its_client_is_silent() {
        let pauses = [RECEIVE_TIMEOUT / 2; 5].into_iter().chain([RECEIVE_TIMEOUT * 2]);
        let chunks = stream::iter(pauses).then(runtime::sleep).map(|()| Ok(Bytes::from("x")));
        let received: Vec<_> = limit_silence(chunks.boxed()).collect().await;
        assert_eq!(received.iter().position(Result::is_err), Some(5));
    }
}
