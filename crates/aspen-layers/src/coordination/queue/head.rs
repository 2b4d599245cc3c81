//! Remembered positions of the oldest messages.
//!
//! The keys of acknowledged messages stay in the history for minutes, and a scan from the start of
//! the queue has to step over all of them. Ids only increase, so a consumer starts at the oldest
//! message that it last saw. A revived dead letter keeps its old id, and is announced by a mark.

use std::collections::BTreeMap;
use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_core::{Key, Revision};
use parking_lot::Mutex;

use super::MessageId;

/// The time between two scans from the start. They find the messages that appear without a mark:
/// those that were restored, or revived by a client older than 0.1.3.
pub(super) const RESCAN_INTERVAL: Duration = Duration::from_secs(10);

/// The number of queues that a coordinator remembers. Beyond that, it starts over.
const QUEUE_HEADS_MAX: usize = 4_096;

/// Lower bounds for the ids of a queue's messages.
#[derive(Clone, Copy)]
pub(super) struct QueueHead {
    pub(super) in_flight: MessageId,
    pub(super) ready: MessageId,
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
            revival: None,
            expires: runtime::now() + RESCAN_INTERVAL,
        }
    }
}

/// The heads of a coordinator's queues.
#[derive(Default)]
pub(in crate::coordination) struct QueueHeads(Mutex<BTreeMap<Key, QueueHead>>);

impl QueueHeads {
    pub(super) fn get(&self, queue: &Key) -> Option<QueueHead> {
        self.0.lock().get(queue).copied().filter(|head| runtime::now() < head.expires)
    }

    pub(super) fn set(&self, queue: Key, head: QueueHead) {
        let mut heads = self.0.lock();
        if heads.len() >= QUEUE_HEADS_MAX {
            heads.clear();
        }
        heads.insert(queue, head);
    }
}
