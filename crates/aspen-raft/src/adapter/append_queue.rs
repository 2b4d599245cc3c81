//! A follower's entries on their way to the disk.
//!
//! openraft's core does not wait for them, so it keeps accepting entries during a sync, and the
//! next sync covers all of those. Only one write is in flight, so that it can be retried on a full
//! disk without a later one overtaking it.

use openraft::storage::IOFlushed;
use parking_lot::Mutex;

use crate::adapter::types::{RaftEntry, TypeConfig};

/// Appends that share a write. The leader's window bounds their size.
#[derive(Default)]
pub(crate) struct QueuedAppends {
    pub(crate) entries: Vec<RaftEntry>,
    pub(crate) callbacks: Vec<IOFlushed<TypeConfig>>,
}

/// The appends that wait for the write in flight; `None` while there is no writer.
#[derive(Default)]
pub(crate) struct AppendQueue(Mutex<Option<QueuedAppends>>);

impl AppendQueue {
    /// Queues an append. Returns whether the caller must start a writer.
    pub(crate) fn push(&self, entries: Vec<RaftEntry>, callback: IOFlushed<TypeConfig>) -> bool {
        let mut queue = self.0.lock();
        let needs_writer = queue.is_none();
        let queued = queue.get_or_insert_default();
        queued.entries.extend(entries);
        queued.callbacks.push(callback);
        needs_writer
    }

    /// Takes everything that waits. After `None` the writer must exit.
    pub(crate) fn take(&self) -> Option<QueuedAppends> {
        let mut queue = self.0.lock();
        debug_assert!(queue.is_some(), "a writer kept running after the queue was drained");
        let queued = queue.take().filter(|queued| !queued.callbacks.is_empty())?;
        *queue = Some(QueuedAppends::default());
        Some(queued)
    }

    /// Returns whether a writer is running.
    pub(crate) fn is_busy(&self) -> bool {
        self.0.lock().is_some()
    }
}
