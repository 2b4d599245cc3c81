//! A client's state for one group, which all handles share.

use aspen_core::{GroupId, TRANSACTION_BYTES_MAX};

use crate::ClientOptions;
use crate::operations::turns::GroupTurns;
use crate::retry::admission::Admission;
use crate::retry::breaker::Breaker;
use crate::retry::succession::Succession;
use crate::session::GroupSession;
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
    pub(crate) succession: Succession,
    pub(crate) writes: Admission,
    pub(crate) write_bytes: Admission,
    pub(crate) reads: Admission,
    /// Apart from the reads, because a lease expires if its keep-alive waits for too long.
    pub(crate) keep_alives: Admission,
    pub(crate) write_breaker: Breaker,
    /// By affinity, because a replica without a leader still answers some reads.
    pub(crate) read_breakers: [Breaker; 2],
    /// The same for counts and queries.
    pub(crate) query_breakers: [Breaker; 2],
    /// When a node last said that it does not know the request to gather.
    pub(crate) gather_refused: parking_lot::Mutex<Option<aspen_core::runtime::Instant>>,
}

impl ClientGroup {
    pub(crate) fn new(id: GroupId, options: &ClientOptions) -> Self {
        let admission = |capacity| Admission::new(capacity, options.request_timeout());
        Self {
            id,
            session: GroupSession::default(),
            hub: Hub::default(),
            turns: GroupTurns::default(),
            gather_refused: Default::default(),
            succession: Succession::default(),
            writes: admission(options.writes_permitted()),
            write_bytes: admission(WRITE_WINDOW_BYTES),
            reads: admission(options.reads_permitted()),
            keep_alives: admission(options.reads_permitted()),
            write_breaker: Breaker::default(),
            read_breakers: Default::default(),
            query_breakers: [(); 2].map(|()| Breaker::for_long_requests()),
        }
    }
}

/// Returns a write's share of [`WRITE_WINDOW_BYTES`], or `None` for a small write.
pub(crate) fn window_share(bytes: usize) -> Option<u32> {
    (bytes >= LARGE_WRITE_BYTES).then(|| bytes.min(WRITE_WINDOW_BYTES) as u32)
}
