//! Stream of appends to one follower: pipelined, and without messages for commits alone.
//!
//! Appends are sent without waiting for earlier ones, and their answers are handled in the order of
//! sending. The transport may reorder them, so the follower holds an append back until its log
//! reaches it. If that fails, the stream ends and openraft resumes after the last acknowledged
//! entry.
//!
//! openraft sends a follower every newly committed position at once, in a message of its own when
//! there are no entries to carry it. That is mostly left to the next entry: see
//! [`crate::peers::commit_notices`]. The stream yields no answer to such a request: openraft takes
//! the next answer for it too, and a made-up one would count as contact with the follower, on which
//! leases depend.

use std::collections::VecDeque;
use std::time::Duration;

use aspen_core::runtime;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, Fuse, FuturesOrdered, Stream, StreamExt};
use openraft::errors::RPCError;

use crate::adapter::log_end::end_of;
use crate::adapter::network::{AppendCall, Peer, SentAppend};
use crate::adapter::types::{AppendRequest, AppendResult, LogId, TypeConfig};
use crate::peers::message::MessageKind;

/// How many appends to one follower may be unanswered.
const APPENDS_IN_FLIGHT_MAX: usize = 128;

/// No further append is sent while this many bytes are unanswered. More raises the throughput over
/// long distances; less holds less memory for a slow follower.
const APPEND_WINDOW_BYTES: usize = 2 * 1024 * 1024;

/// The window of a lagging follower on a fast link. Each of its appends fills the usual window, so
/// it would get one at a time, and fall further behind the followers whose appends overlap.
const CATCH_UP_WINDOW_BYTES: usize = 8 * 1024 * 1024;

/// A link is fast if an append that fills the usual window is answered within this time.
const FAST_APPEND_TIME: Duration = Duration::from_secs(1);

/// Returns the window after an append has been answered.
fn window_after(sent: &SentAppend) -> usize {
    let is_fast =
        sent.len_bytes >= APPEND_WINDOW_BYTES && runtime::elapsed(sent.sent_at) < FAST_APPEND_TIME;
    if sent.is_late && is_fast { CATCH_UP_WINDOW_BYTES } else { APPEND_WINDOW_BYTES }
}

/// What one request in a stream is answered.
pub(crate) type AppendAnswer = Result<AppendResult, RPCError<TypeConfig>>;

/// Sends requests to a follower, and yields its answers in order.
pub(crate) fn stream_append<'s, S>(
    peer: &'s mut Peer,
    input: S,
) -> BoxFuture<'s, Result<BoxStream<'s, AppendAnswer>, RPCError<TypeConfig>>>
where
    S: Stream<Item = AppendRequest> + Send + Unpin + 'static,
{
    let (input, sent, replies) = (input.fuse(), VecDeque::new(), FuturesOrdered::new());
    let window_bytes = APPEND_WINDOW_BYTES;
    let session =
        AppendSession { peer, input, sent, replies, matched: None, window_bytes, noticed: None };
    Box::pin(async move {
        let answers = stream::unfold(Some(session), |session| async move {
            let mut session = session?;
            match session.next_answer().await {
                Ok(Some((result, goes_on))) => Some((Ok(result), goes_on.then_some(session))),
                Ok(None) => None,
                Err(error) => Some((Err(error), None)),
            }
        });
        Ok(answers.boxed())
    })
}

struct AppendSession<'s, S> {
    peer: &'s mut Peer,
    /// Polled again after its end, when the last notice has been answered.
    input: Fuse<S>,
    /// The unanswered appends, and their replies in the same order.
    sent: VecDeque<SentAppend>,
    replies: FuturesOrdered<AppendCall>,
    /// The last entry that the follower has acknowledged in this session.
    matched: Option<LogId>,
    window_bytes: usize,
    /// The last request, if it was left to a commit notice.
    noticed: Option<AppendRequest>,
}

impl<S: Stream<Item = AppendRequest> + Unpin> AppendSession<'_, S> {
    /// Returns the next answer and whether the stream goes on; `None` ends it.
    async fn next_answer(&mut self) -> Result<Option<(AppendResult, bool)>, RPCError<TypeConfig>> {
        let Some((sent, result)) = self.next_response().await? else { return Ok(None) };
        // After a partial success or a refusal openraft decides again what to send.
        let whole = result == Ok(sent.last) && !sent.is_cut;
        if whole {
            self.matched = sent.last;
            self.window_bytes = window_after(&sent);
        }
        Ok(Some((result, whole)))
    }

    /// Keeps sending requests until the oldest one is answered; `None` ends the stream.
    async fn next_response(
        &mut self,
    ) -> Result<Option<(SentAppend, AppendResult)>, RPCError<TypeConfig>> {
        if self.sent.is_empty() {
            let Some(request) = self.next_request().await else { return Ok(None) };
            self.send(request, MessageKind::Append)?;
        }
        loop {
            debug_assert_eq!(self.sent.len(), self.replies.len());
            let has_room = self.has_room();
            let unsent = end_of(self.sent.back().and_then(|sent| sent.last));
            // Polled without new entries, the input would yield a request for a commit alone.
            let entries = async {
                self.peer.log_end.reaches(unsent + 1).await;
                self.input.next().await
            };
            let request = tokio::select! {
                biased;
                reply = self.replies.next() => {
                    let Some((sent, reply)) = self.sent.pop_front().zip(reply) else {
                        return Ok(None);
                    };
                    let response = self.peer.append_response(&sent, reply)?;
                    return Ok(response.map(|response| (sent, response)));
                }
                request = entries, if has_room => request,
            };
            if let Some(request) = request {
                self.send(request, MessageKind::PipelinedAppend)?;
            }
        }
    }

    /// Whether another append may follow the unanswered ones.
    fn has_room(&self) -> bool {
        !self.input.is_done()
            && self.sent.len() < APPENDS_IN_FLIGHT_MAX
            && self.sent.back().is_none_or(|sent| !sent.is_cut)
            && self.sent.iter().map(|sent| sent.len_bytes).sum::<usize>() < self.window_bytes
    }

    fn send(
        &mut self,
        request: AppendRequest,
        kind: MessageKind,
    ) -> Result<(), RPCError<TypeConfig>> {
        debug_assert!(self.sent.back().is_none_or(|it| !it.is_cut), "an append follows a cut one");
        let (sent, reply) = self.peer.send_append(request, kind)?;
        self.sent.push_back(sent);
        self.replies.push_back(reply);
        Ok(())
    }

    /// The next request that needs an answer; `None` at the end.
    async fn next_request(&mut self) -> Option<AppendRequest> {
        while let Some(request) = self.input.next().await {
            if !self.only_brings_commit(&request) {
                self.noticed = None;
                return Some(request);
            }
            self.peer.notify_commit(&request);
            self.noticed = Some(request);
        }
        // openraft takes a session that ends without an answer to its last request for a failure.
        self.noticed.take()
    }

    /// Whether the request tells the follower nothing but a commit: it has no entries, and the
    /// follower has acknowledged the log up to its previous entry.
    fn only_brings_commit(&self, request: &AppendRequest) -> bool {
        request.entries.is_empty() && self.matched.is_some() && request.prev_log_id == self.matched
    }
}

#[cfg(test)]
mod tests;
