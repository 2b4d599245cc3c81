//! Shared stream for the small messages of all groups to one node.
//!
//! A stream per message costs both sides a task and bookkeeping, many times what the heartbeat
//! itself costs, and a node with many groups sends its heartbeats all at once. This stream lasts as
//! long as the connection: calls that wait together are sent in one message, and so are answers
//! that are ready together. Large messages have streams of their own, or they would delay the
//! others.

use std::collections::BTreeMap;

use aspen_core::{PeerRejection, PeerRequest, runtime};
use bytes::Bytes;
use iroh::endpoint::Connection;
use irpc::Client;
use irpc::channel::mpsc::{Receiver as Answers, Sender as Calls};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use crate::connection::rpc::RpcConnection;
use crate::protocol::{CALLS_PER_MESSAGE_MAX, Numbered, PeerCalls, PeerService};

/// How many calls to one node may wait to be sent; further callers wait for room.
const WAITING_CALLS_MAX: usize = 1024;

/// A node's answer to a call: the handler's reply, or its rejection.
pub(crate) type PeerAnswer = Result<Bytes, PeerRejection>;

/// The call was not sent, because the connection ended first.
#[derive(Debug)]
pub(crate) struct NotSent;

struct QueuedCall {
    request: PeerRequest,
    reply: oneshot::Sender<Result<PeerAnswer, NotSent>>,
}

/// The stream to one node, opened again on each new connection.
#[derive(Default)]
pub(crate) struct CallStream {
    open: Mutex<Option<OpenStream>>,
    priority: i32,
}

struct OpenStream {
    connection: usize,
    calls: mpsc::Sender<QueuedCall>,
}

impl CallStream {
    /// Creates a stream that is sent before all others.
    pub(crate) fn urgent() -> Self {
        Self { priority: 1, ..Self::default() }
    }

    /// Sends a message over the connection and waits for its answer; `None` when the stream ended
    /// after the message may have been sent.
    pub(crate) async fn call(
        &self,
        connection: &Connection,
        request: PeerRequest,
    ) -> Result<Option<PeerAnswer>, NotSent> {
        let (reply, answer) = oneshot::channel();
        let calls = self.calls_on(connection);
        calls.send(QueuedCall { request, reply }).await.map_err(|_| NotSent)?;
        answer.await.ok().transpose()
    }

    fn calls_on(&self, connection: &Connection) -> mpsc::Sender<QueuedCall> {
        let mut open = self.open.lock();
        let id = connection.stable_id();
        match &*open {
            Some(open) if open.connection == id && !open.calls.is_closed() => open.calls.clone(),
            _ => {
                let (calls, waiting) = mpsc::channel(WAITING_CALLS_MAX);
                let rpc = RpcConnection { connection: connection.clone(), priority: self.priority };
                runtime::spawn(run_stream(rpc, waiting));
                *open = Some(OpenStream { connection: id, calls: calls.clone() });
                calls
            }
        }
    }
}

/// Callers that wait for the answer to a call that was sent, by its number.
#[derive(Default)]
struct SentCalls(Mutex<BTreeMap<u64, oneshot::Sender<Result<PeerAnswer, NotSent>>>>);

/// Sends calls and delivers answers until the stream ends or every sender of calls is dropped.
async fn run_stream(connection: RpcConnection, mut waiting: mpsc::Receiver<QueuedCall>) {
    let client = Client::<PeerService>::boxed(connection);
    if let Ok((calls, answers)) = client.bidi_streaming(PeerCalls, 1, 1).await {
        let sent = SentCalls::default();
        // Concurrently, or both sides could block on sending while neither receives.
        tokio::select! {
            () = send_calls(&mut waiting, &calls, &sent) => {}
            () = deliver_answers(answers, &sent) => {}
        }
    }
    waiting.close();
    while let Some(call) = waiting.recv().await {
        let _ = call.reply.send(Err(NotSent));
    }
}

async fn send_calls(
    waiting: &mut mpsc::Receiver<QueuedCall>,
    calls: &Calls<Vec<Numbered<PeerRequest>>>,
    sent: &SentCalls,
) {
    let (mut taken, mut next) = (Vec::new(), 0);
    while waiting.recv_many(&mut taken, CALLS_PER_MESSAGE_MAX).await > 0 {
        // While other calls are in flight, more are likely to follow at once: tasks that are ready
        // get to add theirs first. A single call is sent without this delay.
        if taken.len() > 1 || !sent.0.lock().is_empty() {
            tokio::task::yield_now().await;
        }
        while taken.len() < CALLS_PER_MESSAGE_MAX
            && let Ok(call) = waiting.try_recv()
        {
            taken.push(call);
        }
        let message = sent.register(&mut taken, &mut next);
        if !message.is_empty() && calls.send(message).await.is_err() {
            return;
        }
    }
}

impl SentCalls {
    /// Numbers the calls whose callers still wait, and keeps the callers.
    fn register(&self, taken: &mut Vec<QueuedCall>, next: &mut u64) -> Vec<Numbered<PeerRequest>> {
        let mut callers = self.0.lock();
        let wanted = taken.drain(..).filter(|call| !call.reply.is_closed());
        let numbered = wanted.map(|call| {
            *next += 1;
            callers.insert(*next, call.reply);
            Numbered { number: *next, content: call.request }
        });
        numbered.collect()
    }
}

/// Delivers answers to their callers until the stream ends.
async fn deliver_answers(mut answers: Answers<Vec<Numbered<PeerAnswer>>>, sent: &SentCalls) {
    while let Ok(Some(message)) = answers.recv().await {
        let mut callers = sent.0.lock();
        for Numbered { number, content } in message {
            if let Some(caller) = callers.remove(&number) {
                // The caller may have given up.
                let _ = caller.send(Ok(content));
            }
        }
    }
}
