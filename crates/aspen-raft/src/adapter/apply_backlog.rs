//! Bound on the memory of committed entries that wait for `apply`.
//!
//! openraft reads a thousand entries ahead or more, whatever their size, which could be gigabytes
//! on a replica that lags. Beyond a limit, large entries therefore wait without their batch, and
//! are read again in their turn.

use std::io;

use aspen_storage::GroupLog;
use bytes::Bytes;
use openraft::EntryPayload;
use parking_lot::Mutex;

use crate::adapter::types::RaftEntry;
use crate::adapter::wire;

/// How many bytes of batches may wait before large ones are dropped.
const BACKLOG_BYTES_MAX: usize = 32 * 1024 * 1024;

/// A smaller batch is not worth a read of its own.
const DROPPED_BYTES_MIN: usize = 16 * 1024;

/// The bytes of the batches that wait.
#[derive(Debug, Default)]
pub(crate) struct ApplyBacklog {
    waiting: Mutex<usize>,
    dropped: Mutex<usize>,
    share_bytes: Mutex<Option<usize>>,
}

impl ApplyBacklog {
    /// Also bounds the backlog by the group's share of the node's memory.
    pub(crate) fn set_share(&self, bytes: usize) {
        *self.share_bytes.lock() = Some(bytes.min(BACKLOG_BYTES_MAX));
    }

    /// Counts the batch of a durable entry, or empties it if there is no room.
    pub(crate) fn admit(&self, entry: &mut RaftEntry) {
        let EntryPayload::Normal(batch) = &mut entry.payload else { return };
        let (mut waiting, len_bytes) = (self.waiting.lock(), batch.bytes.len());
        let bytes_max = self.share_bytes.lock().unwrap_or(BACKLOG_BYTES_MAX);
        if len_bytes >= DROPPED_BYTES_MIN && *waiting > 0 && *waiting + len_bytes > bytes_max {
            batch.bytes = Bytes::new();
            *self.dropped.lock() += len_bytes;
        } else {
            *waiting += len_bytes;
        }
    }

    /// Returns the size of all waiting batches, including those that are not in memory.
    pub(crate) fn len_bytes(&self) -> usize {
        let dropped = *self.dropped.lock();
        dropped + *self.waiting.lock()
    }

    /// Ends an entry's wait, and returns it with its batch.
    pub(crate) async fn take(&self, entry: RaftEntry, log: &dyn GroupLog) -> io::Result<RaftEntry> {
        let EntryPayload::Normal(batch) = &entry.payload else { return Ok(entry) };
        if !batch.bytes.is_empty() {
            // Entries that are replayed at the start have not been admitted.
            let mut waiting = self.waiting.lock();
            *waiting = waiting.saturating_sub(batch.bytes.len());
            return Ok(entry);
        }
        let id = entry.log_id;
        let records = log.read(id.index..id.index + 1, usize::MAX).await?;
        let stored = records.first().map(wire::from_record).transpose()?;
        if let Some(RaftEntry { payload: EntryPayload::Normal(batch), .. }) = &stored {
            let mut dropped = self.dropped.lock();
            *dropped = dropped.saturating_sub(batch.bytes.len());
        }
        stored
            .filter(|stored| stored.log_id == id)
            .ok_or_else(|| io::Error::other(format!("committed entry {id} is not in the log")))
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use aspen_core::GroupId;
    use aspen_storage::MemoryLogStore;

    use super::*;
    use crate::adapter::types::{EncodedBatch, LeaderId, LogId};

    #[tokio::test]
    async fn a_large_batch_beyond_the_limit_is_read_again() {
        let entry = |index, len_bytes| RaftEntry {
            log_id: LogId::new(LeaderId { term: 1, node_id: 1 }, index),
            payload: EntryPayload::Normal(EncodedBatch::new(vec![7; len_bytes].into())),
        };
        let entries = [entry(0, DROPPED_BYTES_MIN), entry(1, DROPPED_BYTES_MIN), entry(2, 1)];
        let log = MemoryLogStore::new().group(GroupId::META);
        let records = entries.iter().map(|entry| wire::to_record(entry).unwrap());
        log.append(records.collect()).await.unwrap();
        let earlier_bytes = BACKLOG_BYTES_MAX - DROPPED_BYTES_MIN;
        let backlog = ApplyBacklog { waiting: Mutex::new(earlier_bytes), ..Default::default() };
        let mut waiting = entries.clone();
        waiting.iter_mut().for_each(|entry| backlog.admit(entry));
        assert_eq!(waiting, [entry(0, DROPPED_BYTES_MIN), entry(1, 0), entry(2, 1)]);
        for (waiting, whole) in waiting.into_iter().zip(entries) {
            assert_eq!(backlog.take(waiting, &*log).await.unwrap(), whole);
        }
        assert_eq!(backlog.len_bytes(), earlier_bytes);
        assert!(backlog.take(entry(3, 0), &*log).await.is_err());
    }
}
