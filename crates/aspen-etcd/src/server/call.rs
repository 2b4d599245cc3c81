//! One call in either format: its limits, its need for a leader, and its metrics.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime;
use bytes::Bytes;
use futures_util::future::{self, FutureExt};
use futures_util::stream::{self, StreamExt, TryStreamExt};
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
use crate::budget::Charge;
use crate::error::{Code, Error, Result, require};
use crate::gateway::SMALL_MESSAGE_BYTES;

/// How long a client may take to send a request, except on a bidirectional stream.
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(10);

/// As in etcd, a message may exceed `max_request_bytes` by this much before the transport refuses.
const MESSAGE_OVERHEAD_BYTES: usize = 512 * 1024;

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
    memory: Arc<Mutex<Charge>>,
    outbox: Arc<Outbox>,
    _slot: Charge,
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
                .and_then(|()| slots.charge(1))
                .inspect_err(|error| timer.end_with(Some(error)))?;
        let is_set = |name| headers.get(name).is_some_and(|value| value == "true");
        let requires_leader = is_set("hasleader") || is_set("grpc-metadata-hasleader");
        let memory = Arc::new(Mutex::new(server.gateway.memory.open()));
        let token = ["token", "authorization"].into_iter().find_map(|name| headers.get(name));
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
        Ok(Self { principal, method, requires_leader, timer, memory, outbox: peer.outbox, _slot })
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
        let memory = (!self.has_many_requests()).then(|| self.memory.clone());
        let chunks = body.into_data_stream().map(move |chunk| {
            let chunk = chunk.map_err(|error| Error::new(Code::Canceled, error))?;
            memory.iter().try_for_each(|memory| memory.lock().add(chunk.len()))?;
            Ok(chunk)
        });
        chunks.boxed()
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
        };
        match started {
            Ok(Responses::Many(responses)) => Ok(Responses::Many(self.follow(responses))),
            ended => {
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

    /// Keeps the call open until its responses end or fail, or the required leader is lost.
    fn follow(mut self, responses: Messages<Bytes>) -> Messages<Bytes> {
        let is_urgent = self.method.is_urgent();
        let next = move |(mut responses, outbox): (Messages<Bytes>, Arc<Outbox>)| async move {
            if !is_urgent {
                outbox.unblocked().await;
            }
            Some((responses.next().await?, (responses, outbox)))
        };
        let mut responses = stream::unfold((responses, self.outbox.clone()), next).boxed();
        let gateway = self.principal.gateway.clone();
        let mut lost = match self.requires_leader {
            true => async move { gateway.leader_lost().await }.boxed(),
            false => future::pending().boxed(),
        };
        let mut has_ended = false;
        let followed = stream::poll_fn(move |context| {
            // Captures the whole call, with its slot.
            let call = &mut self;
            if has_ended {
                return None.into();
            }
            let next = match lost.poll_unpin(context).is_ready() {
                true => Some(Err(Error::NO_LEADER)),
                false => std::task::ready!(responses.poll_next_unpin(context)),
            };
            if !matches!(next, Some(Ok(_))) {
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
    let receiving = async {
        let not_one = || Error::invalid("the call takes exactly one request");
        let request = requests.try_next().await?.ok_or_else(not_one)?;
        requests.try_next().await?.map_or(Ok(request), |_| Err(not_one()))
    };
    runtime::timeout(RECEIVE_TIMEOUT, receiving).await.map_err(|_| {
        let detail = format!("the request did not arrive within {RECEIVE_TIMEOUT:?}");
        Error::new(Code::DeadlineExceeded, detail)
    })?
}

pub(super) fn message_too_large(bytes_max: usize) -> Error {
    let detail = format!("grpc: received message larger than max ({bytes_max} bytes)");
    Error::new(Code::ResourceExhausted, detail)
}
