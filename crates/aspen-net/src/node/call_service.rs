//! Server side of a [`crate::node::call_stream`]: concurrent handling, and answers in batches.

use std::sync::Arc;

use aspen_core::{MESSAGE_BYTES_MAX, NodeId, PeerHandler, PeerRejection, PeerRequest};
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use irpc::channel::mpsc::{Receiver as Calls, Sender as Answers};

use crate::node::call_stream::PeerAnswer;
use crate::protocol::{CALLS_PER_MESSAGE_MAX, Numbered};

/// How many calls of one stream are handled at a time; further ones wait in the transport. A node
/// has a few in flight for each group.
const CALLS_IN_FLIGHT_MAX: usize = 1024;

/// A message of answers is sent once it has this many bytes: far below irpc's limit, so that one
/// more answer of any size still fits.
const ANSWER_BYTES_TARGET: usize = 256 * 1024;

type Running = FuturesUnordered<BoxFuture<'static, Numbered<PeerAnswer>>>;

/// Handles a member's calls until it ends the stream; calls that were received are completed.
pub(crate) async fn serve_calls(
    handler: Arc<dyn PeerHandler>,
    from: NodeId,
    mut calls: Calls<Vec<Numbered<PeerRequest>>>,
    answers: Answers<Vec<Numbered<PeerAnswer>>>,
) {
    let mut running = Running::new();
    let mut ended = false;
    while !(ended && running.is_empty()) {
        tokio::select! {
            biased;
            message = calls.recv(), if !ended && running.len() < CALLS_IN_FLIGHT_MAX => {
                let message = message.ok().flatten();
                ended = message.is_none();
                for call in message.into_iter().flatten() {
                    running.push(handle(Arc::clone(&handler), from, call).boxed());
                }
            }
            Some(first) = running.next() => {
                let message = collect_ready(first, &mut running).await;
                // The peer may have disconnected, which is no error here.
                let _ = answers.send(message).await;
            }
        }
    }
}

/// The first answer and the others that are ready.
async fn collect_ready(
    first: Numbered<PeerAnswer>,
    running: &mut Running,
) -> Vec<Numbered<PeerAnswer>> {
    if !running.is_empty() {
        // The heartbeats of many groups arrive together: one yield, and their answers are ready.
        tokio::task::yield_now().await;
    }
    let (mut bytes, mut message) = (len(&first), vec![first]);
    while message.len() < CALLS_PER_MESSAGE_MAX
        && bytes < ANSWER_BYTES_TARGET
        && let Some(Some(next)) = running.next().now_or_never()
    {
        bytes += len(&next);
        message.push(next);
    }
    message
}

fn len(answer: &Numbered<PeerAnswer>) -> usize {
    answer.content.as_ref().map_or(0, |reply| reply.len())
}

async fn handle(
    handler: Arc<dyn PeerHandler>,
    from: NodeId,
    call: Numbered<PeerRequest>,
) -> Numbered<PeerAnswer> {
    Numbered { number: call.number, content: answer(&*handler, from, call.content).await }
}

/// The handler's answer, or a rejection instead when it does not fit in a message.
pub(crate) async fn answer(
    handler: &dyn PeerHandler,
    from: NodeId,
    request: PeerRequest,
) -> PeerAnswer {
    let reply = handler.handle(from, request).await?;
    if reply.len() <= MESSAGE_BYTES_MAX {
        return Ok(reply);
    }
    let len = reply.len();
    let text = format!("answer of {len} bytes exceeds {MESSAGE_BYTES_MAX} (MESSAGE_BYTES_MAX)");
    Err(PeerRejection::Unavailable(text))
}
