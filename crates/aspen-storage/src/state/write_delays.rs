//! Why, and for how long, a state machine has slowed its writers.

use std::time::Duration;

/// The total time for which writes were delayed, by the background work that was behind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
#[doc(hidden)]
pub struct WriteDelays {
    /// Writing the memtable to the database.
    pub flush: Duration,
    /// Copying the write-ahead log into the database, or waiting for a reader that prevents it.
    pub checkpoint: Duration,
    /// Removing old history.
    pub compaction: Duration,
    /// The bytes of the write-ahead log that are in use. Its file may be longer.
    pub wal_bytes: u64,
    /// The bytes of the sorted runs whose merge is due.
    pub merge_backlog_bytes: u64,
}
