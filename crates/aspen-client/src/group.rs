//! A client's state for one group, which all handles share.

use aspen_core::{GroupId, TRANSACTION_BYTES_MAX};
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::ClientOptions;
use crate::session::GroupSession;
use crate::turns::GroupTurns;
use crate::watching::Hub;

/// Bounds the large writes in flight. Otherwise a burst of them times out while it is queued on the
/// link, and the retries take the bandwidth that the first attempts need.
const WRITE_WINDOW_BYTES: usize = TRANSACTION_BYTES_MAX;

/// Smaller writes are bounded by their count alone, and do not wait for large ones.
const LARGE_WRITE_BYTES: usize = 8 * 1024;

/// The client's state for one group. Each group has limits of its own, so that requests to one that
/// is down do not block those to others.
#[derive(Debug)]
pub(crate) struct ClientGroup {
    pub(crate) id: GroupId,
    pub(crate) session: GroupSession,
    pub(crate) hub: Hub,
    pub(crate) turns: GroupTurns,
    /// One permit per write in flight.
    pub(crate) writes: Semaphore,
    write_bytes: Semaphore,
    /// One permit per read or scan in flight.
    pub(crate) reads: Semaphore,
}

impl ClientGroup {
    pub(crate) fn new(id: GroupId, options: &ClientOptions) -> Self {
        Self {
            id,
            session: GroupSession::default(),
            hub: Hub::default(),
            turns: GroupTurns::default(),
            writes: Semaphore::new(options.writes_permitted()),
            write_bytes: Semaphore::new(WRITE_WINDOW_BYTES),
            reads: Semaphore::new(options.reads_permitted()),
        }
    }

    /// Waits until a write fits into [`WRITE_WINDOW_BYTES`].
    pub(crate) async fn reserve_bytes(&self, bytes: usize) -> Option<SemaphorePermit<'_>> {
        if bytes < LARGE_WRITE_BYTES {
            return None;
        }
        self.write_bytes.acquire_many(bytes.min(WRITE_WINDOW_BYTES) as u32).await.ok()
    }
}
