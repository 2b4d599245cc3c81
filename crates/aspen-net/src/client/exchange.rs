//! The exchange of one batch of requests and its responses, on one stream.

use aspen_core::request::{EncodedRequest, EncodedResponse, RequestError};
use aspen_core::trace::TraceContext;
use aspen_core::{ClientRequest, ClientResponse};
use futures_util::FutureExt;
use iroh::endpoint::{Connection, ReadError};
use irpc::channel::mpsc;
use irpc::rpc::ERROR_CODE_INVALID_POSTCARD;
use irpc::{Client, RpcMessage};

use crate::CallError;
use crate::connection::dial::DialError;
use crate::connection::rpc::RpcConnection;
use crate::protocol::{BatchCall, ClientService, EncodedCall, TracedCall};

type Responses<R> = mpsc::Receiver<Vec<<R as Batched>::Response>>;

/// A kind of request that travels in batches.
pub(crate) trait Batched: Sized + Send + 'static {
    type Response: RpcMessage;

    /// Sends a batch. A traced batch has one request.
    fn send(
        client: Client<ClientService>,
        requests: Vec<Self>,
        trace: Option<TraceContext>,
    ) -> impl Future<Output = irpc::Result<Responses<Self>>> + Send;

    /// Returns the response that stands for a node that could not decode the batch, if any does.
    fn undecodable() -> Option<Self::Response>;
}

impl Batched for ClientRequest {
    type Response = ClientResponse;

    async fn send(
        client: Client<ClientService>,
        mut requests: Vec<Self>,
        trace: Option<TraceContext>,
    ) -> irpc::Result<Responses<Self>> {
        if let Some(trace) = trace
            && let Some(request) = requests.pop()
        {
            return client.server_streaming(TracedCall(trace, Box::new(request)), 1).await;
        }
        client.server_streaming(BatchCall(requests), 1).await
    }

    fn undecodable() -> Option<ClientResponse> {
        None
    }
}

impl Batched for EncodedRequest {
    type Response = EncodedResponse;

    async fn send(
        client: Client<ClientService>,
        requests: Vec<Self>,
        trace: Option<TraceContext>,
    ) -> irpc::Result<Responses<Self>> {
        client.server_streaming(EncodedCall(trace, requests), 1).await
    }

    /// Versions before 0.1.2 do not know the message.
    fn undecodable() -> Option<EncodedResponse> {
        Some(Err(RequestError::unsupported()))
    }
}

/// Sends a batch, and passes its responses to `deliver` in order.
pub(crate) async fn exchange<R: Batched>(
    connection: &Connection,
    requests: Vec<R>,
    trace: Option<TraceContext>,
    mut deliver: impl FnMut(R::Response),
) -> Result<(), CallError> {
    let mut missing = requests.len();
    let client = Client::boxed(RpcConnection::new(connection.clone()));
    let sent = R::send(client, requests, trace).await;
    let mut stream = sent.map_err(|error| send_failed(connection, &error))?;
    while missing > 0 {
        let responses = match stream.recv().await {
            Ok(responses) => responses.ok_or_else(too_few_responses)?,
            Err(error) => {
                let refusals = (0..missing).map(|_| R::undecodable());
                let refusals = is_undecodable(&error).then(|| refusals.collect()).flatten();
                refusals.ok_or_else(|| lost_connection(connection, &error))?
            }
        };
        missing = missing.saturating_sub(responses.len());
        responses.into_iter().for_each(&mut deliver);
    }
    // The end of the stream mostly arrives with the last response: see `crate::node::streams`,
    // where the other side reads it too. An end that has not arrived yet can be ignored.
    let _ = stream.recv().now_or_never();
    Ok(())
}

/// Returns whether the node reset the stream without handling its requests.
fn is_undecodable(error: &mpsc::RecvError) -> bool {
    let mpsc::RecvError::Io { source, .. } = error else { return false };
    let cause = source.get_ref().and_then(|cause| cause.downcast_ref::<ReadError>());
    cause == Some(&ReadError::Reset(ERROR_CODE_INVALID_POSTCARD.into()))
}

fn send_failed(connection: &Connection, error: &irpc::Error) -> CallError {
    match error {
        irpc::Error::Request { .. } => {
            DialError::from_closed(connection, "the connection has ended").into()
        }
        error => lost_connection(connection, error),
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
