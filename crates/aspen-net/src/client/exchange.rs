//! The exchange of one batch of requests and its responses, on one stream.

use std::io;
use std::pin::Pin;

use aspen_core::runtime::progress::Progress;
use aspen_core::runtime::trace::TraceContext;
use aspen_core::{ClientRequest, ClientResponse, GroupId};
use iroh::endpoint::Connection;
use irpc::RpcMessage;

use crate::CallError;
use crate::connection::dial::DialError;
use crate::connection::liveness::close_when_silent;
use crate::connection::send_queue::{SMALL_BYTES_MAX, SendQueue};
use crate::connection::slot::ConnectionSlot;
use crate::connection::transfer::{self, Responses, SendError};
use crate::protocol::{
    BatchCall, ClientService, EncodedCall, MixedCall, MixedEncodedCall, Numbered, TracedCall,
};

/// Returns the group that a request waits for.
pub(crate) fn target(request: &ClientRequest) -> Option<GroupId> {
    match request {
        ClientRequest::Encoded(request) => request.group(),
        other => other.group(),
    }
}

/// Returns the message for a batch. A traced batch has one request. Encoded requests have lanes of
/// their own; one among other requests would fail to serialize.
fn message(
    mut requests: Vec<ClientRequest>,
    trace: Option<TraceContext>,
    is_mixed: bool,
) -> ClientService {
    if requests.iter().all(|request| matches!(request, ClientRequest::Encoded(_))) {
        let content = |request| match request {
            ClientRequest::Encoded(content) => Some(content),
            _ => None,
        };
        let contents = requests.into_iter().filter_map(content).collect();
        if is_mixed {
            return ClientService::MixedEncoded(MixedEncodedCall(contents));
        }
        return ClientService::Encoded(EncodedCall(trace, contents));
    }
    if is_mixed {
        return ClientService::Mixed(MixedCall(requests));
    }
    if let Some(trace) = trace
        && let Some(request) = requests.pop()
    {
        return ClientService::Traced(TracedCall(trace, Box::new(request)));
    }
    ClientService::Batch(BatchCall(requests))
}

/// Runs an exchange, and fails it if the node is silent for longer than the slot allows.
pub(crate) async fn while_alive(
    slot: &ConnectionSlot,
    connection: &Connection,
    exchange: Pin<&mut impl Future<Output = Result<(), CallError>>>,
) -> Result<(), CallError> {
    let Some(silence_max) = slot.silence_max() else { return exchange.await };
    tokio::select! {
        biased;
        result = exchange => result,
        () = close_when_silent(connection, silence_max) => {
            Err(CallError::Lost("connection lost: the node has stopped answering".to_owned()))
        }
    }
}

/// Sends a batch of about `bytes` bytes, and passes each response with its position to `deliver`.
pub(crate) async fn exchange(
    connection: &Connection,
    queue: &SendQueue,
    (requests, bytes): (Vec<ClientRequest>, usize),
    trace: Option<TraceContext>,
    progress: &Progress,
    mut deliver: impl FnMut(usize, ClientResponse),
) -> Result<(), CallError> {
    let (count, mut received) = (requests.len(), 0);
    let is_mixed = requests.windows(2).any(|pair| target(&pair[0]) != target(&pair[1]));
    let message = message(requests, trace, is_mixed);
    let is_encoded = matches!(message, ClientService::Encoded(_) | ClientService::MixedEncoded(_));
    let failed = |error| send_failed(connection, &error);
    let message = transfer::encode(message, bytes).map_err(failed)?;
    let place = (message.len() > SMALL_BYTES_MAX).then(|| queue.enter(None, message.len()));
    let mut stream = transfer::send(connection, message, place, progress).await.map_err(failed)?;
    while received < count {
        let first = (!is_mixed).then_some(received);
        let responses = if is_encoded {
            let mut wrap = |position, content| deliver(position, ClientResponse::Encoded(content));
            receive(&mut stream, first, &mut wrap).await
        } else {
            receive(&mut stream, first, &mut deliver).await
        };
        received += responses.map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => too_few_responses(),
            _ => lost_connection(connection, &error),
        })?;
    }
    stream.finish();
    Ok(())
}

/// Delivers one message of responses and returns their number. They are in order from the position
/// `first`, or else numbered.
async fn receive<T: RpcMessage>(
    stream: &mut Responses<'_>,
    first: Option<usize>,
    deliver: &mut impl FnMut(usize, T),
) -> io::Result<usize> {
    if let Some(first) = first {
        let responses: Vec<T> = stream.next().await?;
        let count = responses.len();
        (first..).zip(responses).for_each(|(position, response)| deliver(position, response));
        return Ok(count);
    }
    let responses: Vec<Numbered<T>> = stream.next().await?;
    let count = responses.len();
    for Numbered { number, content } in responses {
        deliver(usize::try_from(number).unwrap_or(usize::MAX), content);
    }
    Ok(count)
}

fn send_failed(connection: &Connection, error: &SendError) -> CallError {
    match error {
        SendError::NotSent => DialError::from_closed(connection, "the connection has ended").into(),
        SendError::Failed(error) => lost_connection(connection, error),
    }
}

/// The error when the connection ends after the batch was sent, at least in part.
fn lost_connection(connection: &Connection, error: &dyn std::error::Error) -> CallError {
    match DialError::from_closed(connection, "") {
        // A node that denies the connection handles no further batches, but may have handled those
        // that it received before.
        DialError::Denied(reason) | DialError::NotMember(reason) => CallError::Lost(reason),
        DialError::Unreachable(reason) if reason.is_empty() => CallError::Lost(with_causes(error)),
        DialError::Unreachable(reason) => CallError::Lost(reason),
    }
}

/// An error with its causes.
fn with_causes(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(error.source(), |cause| cause.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}

pub(crate) fn too_few_responses() -> CallError {
    CallError::Lost("the node returned too few responses".to_owned())
}

pub(crate) fn not_sent() -> CallError {
    CallError::Unreachable("the request was not sent before its deadline".to_owned())
}
