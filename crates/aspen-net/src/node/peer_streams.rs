//! The choice of a stream for each message to a peer, so that data never delays a heartbeat.

use aspen_core::runtime::progress::Progress;
use aspen_core::{Lane, PeerRequest};
use iroh::endpoint::Connection;
use tokio::sync::Semaphore;

use crate::connection::send_queue::{SMALL_BYTES_MAX, SendQueue};
use crate::connection::transfer::{self, SendError};
use crate::node::call_stream::{CallStream, NotSent, PeerAnswer};
use crate::protocol::{PeerCall, PeerService};

/// How many bytes of appends may be unanswered on their shared stream, which reports no progress:
/// one second at 2 Mbit/s.
const SHARED_BYTES_MAX: usize = 256 * 1024;

/// The streams and queues to one peer.
pub(super) struct PeerStreams {
    /// Heartbeats, votes and other small calls.
    urgent: CallStream,
    /// Small appends, while the link keeps up.
    appends: CallStream,
    append_room: Semaphore,
    consensus: SendQueue,
    bulk: SendQueue,
}

impl Default for PeerStreams {
    fn default() -> Self {
        Self {
            urgent: CallStream::urgent(),
            appends: CallStream::default(),
            append_room: Semaphore::new(SHARED_BYTES_MAX),
            consensus: SendQueue::default(),
            bulk: SendQueue::default(),
        }
    }
}

impl PeerStreams {
    /// Sends a call, or a transfer with its `progress`, and waits for the answer. Returns `None` if
    /// the message may have arrived but no answer will come.
    pub(super) async fn exchange(
        &self,
        connection: &Connection,
        lane: Lane,
        request: PeerRequest,
        progress: Option<&Progress>,
    ) -> Result<Option<PeerAnswer>, NotSent> {
        let len = request.payload.len();
        if lane == Lane::Consensus && len <= SMALL_BYTES_MAX {
            if progress.is_none() {
                return self.urgent.call(connection, request).await;
            }
            if self.consensus.may_overtake(request.group)
                && let Ok(_room) = self.append_room.try_acquire_many(len as u32)
            {
                return self.appends.call(connection, request).await;
            }
        }
        let queue = if lane == Lane::Consensus { &self.consensus } else { &self.bulk };
        let progress = progress.cloned().unwrap_or_default();
        // Boxed, to keep the futures of the far more frequent small calls small.
        match Box::pin(on_own_stream(connection, queue, request, &progress)).await {
            Ok(answer) => Ok(Some(answer)),
            Err(SendError::NotSent) => Err(NotSent),
            Err(SendError::Failed(_)) => Ok(None),
        }
    }
}

async fn on_own_stream(
    connection: &Connection,
    queue: &SendQueue,
    request: PeerRequest,
    progress: &Progress,
) -> Result<PeerAnswer, SendError> {
    let (group, len) = (request.group, request.payload.len());
    let message = transfer::encode(PeerService::Peer(PeerCall(request)), len)?;
    let place = queue.enter(Some(group), message.len());
    let mut responses = transfer::send(connection, message, Some(place), progress).await?;
    let answer = responses.next().await.map_err(SendError::Failed)?;
    responses.finish();
    Ok(answer)
}
