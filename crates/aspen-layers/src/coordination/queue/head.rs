//! Remembered positions of the oldest messages.
//!
//! The keys of acknowledged messages stay in the history for minutes, and a scan from the start of
//! the queue has to step over all of them. Ids only increase, so a consumer starts at the oldest
//! message that it last saw. Revivals and retries keep their old ids, and are announced by a mark.

use std::time::Duration;

use aspen_core::Revision;
use aspen_core::runtime::{self, Instant};

use super::MessageId;

/// The time between two scans from the start. They find the messages that appear without a mark:
/// those that were restored, or revived by a client older than 0.1.3.
pub(super) const RESCAN_INTERVAL: Duration = Duration::from_secs(10);

/// The mark must outlive every head that was remembered before it.
pub(super) const REVIVAL_MARK_TTL_MS: u64 = 2 * 1_000 * RESCAN_INTERVAL.as_secs();

/// Lower bounds for the ids of a queue's messages.
#[derive(Clone, Copy)]
pub(super) struct QueueHead {
    pub(super) in_flight: MessageId,
    pub(super) ready: MessageId,
    pub(super) batched: Revision,
    pub(super) due_after_ms: u64,
    /// The revision of the revival mark for which the bounds hold.
    pub(super) revival: Option<Revision>,
    pub(super) expires: Instant,
}

impl QueueHead {
    /// Returns bounds that exclude nothing.
    pub(super) fn start() -> Self {
        let first = MessageId::new(Revision::ZERO);
        Self {
            in_flight: first,
            ready: first,
            batched: Revision::ZERO,
            due_after_ms: 0,
            revival: None,
            expires: runtime::now() + RESCAN_INTERVAL,
        }
    }
}
