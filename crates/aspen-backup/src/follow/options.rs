//! The options and the status of a continuous backup.

use std::collections::BTreeMap;

use aspen_core::{Revision, ShardId};

/// How a continuous backup is kept.
#[derive(Clone, Debug, Default)]
pub struct FollowOptions {
    /// The identity of the store, for instance that of its cluster. A directory holds the backup of
    /// one store.
    pub origin: [u8; 16],
    /// A new base is written after so many bytes of changes. More takes longer to restore; fewer
    /// reads the whole store more often. By default as many as the last base has, and at least 64
    /// MiB.
    pub base_after_bytes: Option<u64>,
    /// The length at which a file of changes is followed by the next. More makes fewer files; fewer
    /// lets old changes be removed sooner. 64 MiB by default.
    pub segment_bytes: Option<u64>,
    /// How far back every moment can be restored, in milliseconds; older files are removed. By
    /// default all are kept.
    pub keep_ms: Option<u64>,
}

/// How far a continuous backup has come.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FollowStatus {
    /// The latest moment that can be restored, in Unix milliseconds.
    pub time_ms: u64,
    /// How long after it that was certain, in milliseconds.
    pub lag_ms: u64,
    /// The revision of each shard at that moment.
    pub revisions: BTreeMap<ShardId, Revision>,
    /// How many bytes of changes were recorded since the start.
    pub recorded_bytes: u64,
    /// How many spans without restore points there were since the start, because changes were
    /// compacted or the backup was not running.
    pub gaps: u64,
}
