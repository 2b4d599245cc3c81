//! Connection of an admitted client: its batches, and the messages that answer them.

use std::convert::identity;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::request::gather::Gather;
use aspen_core::request::sql::SqlStatement;
use aspen_core::request::{EncodedRequest, Request, RequestError};
use aspen_core::runtime::memory::{MemoryAccount, RequestMemory};
use aspen_core::{
    Caller, ClientRequest, ClientResponse, InvalidRequest, MESSAGE_BYTES_MAX, ReadError,
    RequestHandler, WriteError, WriteFailure, runtime,
};
use futures_util::future::{BoxFuture, try_join};
use futures_util::stream::FuturesUnordered;
use iroh::endpoint::Connection;
use irpc::channel::mpsc;
use irpc::{RpcMessage, WithChannels};
use tracing::{Instrument, Span};

use crate::client::encoded_size::response_bytes;
use crate::connection::close::{CloseCode, close};
use crate::connection::registry::Connections;
use crate::node::mixed_batch::{by_group, next_responses};
use crate::node::peer_transport::PeerTransport;
use crate::node::rate_limit::TicketBudget;
use crate::propagation;
use crate::protocol::{ClientMessage, EncodedCall, Numbered, TracedCall};

/// A message of responses is sent once it has this many bytes: the client decodes one while the
/// next is on its way, and each stays in the processor's cache while it is copied and encrypted.
const RESPONSE_BYTES_TARGET: usize = 128 * 1024;

const _: () = assert!(RESPONSE_BYTES_TARGET < MESSAGE_BYTES_MAX);

/// The size from which a client can stop its responses, and for how long.
const STOPPABLE_BYTES_MIN: usize = 64 * 1024;
const STOPPABLE_TIME: Duration = Duration::from_secs(30);

/// One client's connection.
pub(super) struct ClientConnection {
    pub(super) caller: Caller,
    pub(super) connection: Connection,
    pub(super) connections: Arc<Connections>,
    pub(super) transport: Arc<PeerTransport>,
    pub(super) handler: Arc<dyn RequestHandler>,
    pub(super) budget: Option<TicketBudget>,
    pub(super) memory: Option<Arc<MemoryAccount>>,
}

impl ClientConnection {
    pub(super) async fn answer(self: Arc<Self>, message: ClientMessage) {
        let memory = self.memory.clone().map(RequestMemory::new);
        RequestMemory::scope(memory, self.dispatch(message)).await;
    }

    async fn dispatch(&self, message: ClientMessage) {
        match message {
            ClientMessage::Batch(WithChannels { inner, tx, .. }) => {
                self.answer_batch(inner.0, tx, identity).await
            }
            ClientMessage::Traced(WithChannels {
                inner: TracedCall(trace, request), tx, ..
            }) => {
                let span = propagation::incoming(trace);
                self.answer_batch(vec![*request], tx, identity).instrument(span).await;
            }
            ClientMessage::Encoded(WithChannels {
                inner: EncodedCall(trace, requests),
                tx,
                ..
            }) => {
                let span = trace.map_or_else(Span::none, propagation::incoming);
                let answering = self.answer_batch(wrap(requests), tx, ClientResponse::into_encoded);
                answering.instrument(span).await;
            }
            ClientMessage::Mixed(WithChannels { inner, tx, .. }) => {
                Box::pin(self.answer_mixed(inner.0, tx, identity)).await;
            }
            ClientMessage::MixedEncoded(WithChannels { inner, tx, .. }) => {
                Box::pin(self.answer_mixed(wrap(inner.0), tx, ClientResponse::into_encoded)).await;
            }
            ClientMessage::Await(WithChannels { inner, tx, .. }) => tokio::select! {
                biased;
                has_happened = Box::pin(self.transport.wait_for(inner)) => if has_happened {
                    let _ = tx.send(()).await;
                },
                () = tx.closed() => {}
            },
        }
    }

    /// Counts a batch, or closes the connection and returns false if its grant has expired.
    fn admit(&self, requests: usize) -> bool {
        if self.caller.expires_ms.is_some_and(|expires_ms| runtime::unix_time_ms() >= expires_ms) {
            let reason = "the grant has expired; ask for a new ticket";
            close(&self.connection, CloseCode::Denied, reason);
            return false;
        }
        self.connections.count_batch(requests);
        true
    }

    fn handle(&self, requests: Vec<ClientRequest>) -> BoxFuture<'_, Vec<ClientResponse>> {
        match &self.budget {
            Some(budget) => Box::pin(budget.handle(&*self.handler, self.caller, requests)),
            None => self.handler.handle(self.caller, requests),
        }
    }

    /// `to_wire` converts a response to the type that the client's message expects.
    async fn answer_batch<R: RpcMessage>(
        &self,
        requests: Vec<ClientRequest>,
        tx: mpsc::Sender<Vec<R>>,
        to_wire: fn(ClientResponse) -> R,
    ) {
        if !self.admit(requests.len()) {
            return;
        }
        let only_queries = requests.iter().all(is_query);
        let handling = self.handle(requests);
        let responses = tokio::select! {
            biased;
            responses = handling => responses,
            () = tx.closed(), if only_queries => return,
        };
        let sized = |response| sized(response, to_wire);
        let bytes = send_responses(&tx, responses, sized, 0).await;
        keep_stoppable(&tx, bytes).await;
    }

    async fn answer_mixed<R: RpcMessage>(
        &self,
        requests: Vec<ClientRequest>,
        tx: mpsc::Sender<Vec<Numbered<R>>>,
        to_wire: fn(ClientResponse) -> R,
    ) {
        if !self.admit(requests.len()) {
            return;
        }
        let only_queries = requests.iter().all(is_query);
        let parts = FuturesUnordered::new();
        for (positions, requests) in by_group(requests) {
            parts.push(async move {
                let responses = self.handle(requests).await;
                let numbered = |(number, content)| Numbered { number, content };
                positions.into_iter().zip(responses).map(numbered).collect::<Vec<_>>()
            });
        }
        send_parts(&tx, parts, only_queries, move |response| sized(response, to_wire)).await;
    }
}

fn wrap(contents: Vec<EncodedRequest>) -> Vec<ClientRequest> {
    contents.into_iter().map(ClientRequest::Encoded).collect()
}

/// A query or scan whose caller has gone would only take time from others, and from its own retry.
/// Reads of keys are too cheap to be worth the check.
fn is_query(request: &ClientRequest) -> bool {
    use ClientRequest::{Encoded, Scan, Sql, SqlAllShards};
    matches!(request, Scan { .. } | Sql { .. } | SqlAllShards { .. })
        || matches!(request, Encoded(content)
            if [SqlStatement::SPEC.id, Gather::SPEC.id].contains(&content.id()))
}

/// Sends the responses of a mixed batch as its parts finish. The parts keep running while the
/// client is slow to read, because they may hold what other requests wait for.
async fn send_parts<T, R: RpcMessage>(
    tx: &mpsc::Sender<Vec<Numbered<R>>>,
    mut parts: FuturesUnordered<impl Future<Output = Vec<Numbered<T>>>>,
    ends_with_caller: bool,
    sized: impl Fn(T) -> (R, usize) + Copy,
) {
    let sized = move |Numbered { number, content }: Numbered<T>| {
        let (content, len) = sized(content);
        (Numbered { number, content }, len)
    };
    let (finished, mut unsent) = tokio::sync::mpsc::channel(parts.len().max(1));
    let running = async move {
        while let Some(responses) = next_responses(&mut parts).await {
            // The channel has room for every part.
            let _ = finished.try_send(responses);
        }
        Ok(())
    };
    let sending = async {
        let mut bytes = 0;
        loop {
            let responses = tokio::select! {
                biased;
                responses = unsent.recv() => responses,
                () = tx.closed(), if ends_with_caller => return Err(()),
            };
            let Some(responses) = responses else { break };
            bytes = send_responses(tx, responses, sized, bytes).await;
        }
        keep_stoppable(tx, bytes).await;
        Ok(())
    };
    let _ = try_join(running, sending).await;
}

/// Holds the stream of large responses until the client has read or abandoned them. The library
/// resets a stopped stream when it is dropped, but sends all of one that was dropped before.
/// Clients count their responses, and do not wait for the stream's end.
async fn keep_stoppable<T: RpcMessage>(tx: &mpsc::Sender<T>, bytes: usize) {
    if bytes >= STOPPABLE_BYTES_MIN {
        let _ = runtime::timeout(STOPPABLE_TIME, tx.closed()).await;
    }
}

/// Sends the responses, in as many messages as their sizes need. Returns `total` plus their size.
async fn send_responses<T, R: RpcMessage>(
    tx: &mpsc::Sender<Vec<R>>,
    responses: Vec<T>,
    sized: impl Fn(T) -> (R, usize),
    mut total: usize,
) -> usize {
    let (mut message, mut bytes) = (Vec::with_capacity(responses.len()), 0);
    for response in responses {
        let (response, len) = sized(response);
        if bytes + len > RESPONSE_BYTES_TARGET && !message.is_empty() {
            if !send(tx, std::mem::take(&mut message), total).await {
                return total;
            }
            bytes = 0;
        }
        bytes += len;
        total += len;
        message.push(response);
    }
    send(tx, message, total).await;
    total
}

/// Encodes a message once there is memory for the stream's `total` bytes. Returns false if the
/// client has stopped waiting.
async fn send<T: RpcMessage>(tx: &mpsc::Sender<T>, message: T, total: usize) -> bool {
    if total >= STOPPABLE_BYTES_MIN
        && let Some(memory) = RequestMemory::current()
    {
        tokio::select! {
            biased;
            () = memory.cover(total) => {}
            () = tx.closed() => return false,
        }
    }
    tx.send(message).await.is_ok()
}

/// The response and its length, or an error instead when it does not fit in a message.
fn sized<R>(response: ClientResponse, to_wire: fn(ClientResponse) -> R) -> (R, usize) {
    let len = response_bytes(&response);
    if len <= MESSAGE_BYTES_MAX {
        return (to_wire(response), len);
    }
    let limit = InvalidRequest::limit("MESSAGE_BYTES_MAX of the answer", MESSAGE_BYTES_MAX, len);
    let response = match response {
        ClientResponse::Read(_) => ClientResponse::Read(Err(ReadError::Invalid(limit))),
        ClientResponse::Scan(_) => ClientResponse::Scan(Err(ReadError::Invalid(limit))),
        // The write was applied; only its results do not fit.
        ClientResponse::Propose(_) => {
            ClientResponse::Propose(Err(WriteError::maybe_applied(WriteFailure::Invalid(limit))))
        }
        ClientResponse::Watch(_) => ClientResponse::Watch(Err(ReadError::Invalid(limit).into())),
        ClientResponse::Control(_) => {
            ClientResponse::Control(Err(aspen_core::ControlError::Invalid(limit.to_string())))
        }
        ClientResponse::Lease(_) => ClientResponse::Lease(Err(ReadError::Invalid(limit))),
        ClientResponse::Sql(_) => ClientResponse::Sql(Err(limit.into())),
        ClientResponse::Validate(_) => ClientResponse::Validate(Err(ReadError::Invalid(limit))),
        ClientResponse::Parts(_) => ClientResponse::Parts(Err(ReadError::Invalid(limit))),
        ClientResponse::Encoded(_) => {
            ClientResponse::Encoded(Err(RequestError::invalid(limit.to_string()).maybe_applied()))
        }
    };
    let len = response_bytes(&response);
    (to_wire(response), len)
}

#[cfg(test)]
mod tests {
    use std::future::ready;
    use std::pin::pin;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_stream_of_a_large_response_is_held_until_the_client_stops_it() {
        for bytes in [10, STOPPABLE_BYTES_MIN] {
            let (tx, mut rx) = mpsc::channel(1);
            let parts = FuturesUnordered::new();
            parts.push(ready(vec![Numbered { number: 0, content: bytes }]));
            let mut sending = pin!(send_parts(&tx, parts, false, |bytes| (bytes, bytes)));
            let is_held = runtime::timeout(STOPPABLE_TIME / 3, &mut sending).await.is_err();
            assert_eq!(is_held, bytes == STOPPABLE_BYTES_MIN);
            assert!(matches!(rx.recv().await, Ok(Some(_))));
            drop(rx);
            assert!(!is_held || runtime::timeout(STOPPABLE_TIME / 3, sending).await.is_ok());
        }
    }
}
