//! Changes of the number of shards, as operators ask for them and clients learn of them.

use std::num::NonZeroU32;

use serde::{Deserialize, Serialize};

use crate::codec::bounded::bounded_by;
use crate::{Revision, SHARD_COUNT_MAX, ShardId, ShardMap};

/// The maximum number of shard sets that a cluster keeps readable, including the current one.
pub const SHARD_ERAS_MAX: usize = 16;

const SHARDS_MAX: usize = SHARD_COUNT_MAX as usize;

bounded_by!(shards_bound, SHARDS_MAX);

/// An operator's request about a resize, which changes the number of shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[doc(alias = "resharding")]
pub enum ResizeRequest {
    /// Starts a resize and returns immediately. If the same resize is already running, only its
    /// rate limit changes.
    Start {
        /// The new number, 1 to [`SHARD_COUNT_MAX`].
        shards: u16,
        /// The limit on the copy rate of keys and values, in millions of bytes per second; 0 means
        /// unlimited. `None` keeps the limit of a running resize, and lets a new one pace itself.
        mb_per_s: Option<u32>,
    },
    /// Pauses copying until [`ResizeRequest::Resume`].
    Pause,
    /// Resumes copying.
    Resume,
    /// Cancels the resize and keeps the current shards. Rejected after the cutover.
    Cancel,
    /// Only reports the status.
    Status,
}

/// The phase of a resize.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ResizePhase {
    /// The new shards get their replicas.
    Preparing,
    /// Keys are copied into them.
    Copying,
    /// Changes made in the meantime are copied, until the new shards have nearly caught up.
    Following,
    /// The old shards are closed and hand over their last changes.
    #[doc(alias = "cutover")]
    Switching,
    /// The new shards have taken over.
    Done,
    /// The resize was cancelled.
    Cancelled,
}

/// The status of the running resize, or of the last one if none is running.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResizeStatus {
    /// The number of shards before.
    pub from: u16,
    /// The number of shards after.
    pub to: u16,
    /// The current phase.
    pub phase: ResizePhase,
    /// Whether an operator has paused it.
    pub is_paused: bool,
    /// The limit on the copy, in millions of bytes a second.
    pub mb_per_s_max: Option<NonZeroU32>,
    /// When it began, in Unix milliseconds.
    pub begun_ms: u64,
    /// When it ended, in Unix milliseconds.
    pub ended_ms: Option<u64>,
    /// The number of keys copied since this node's copier started.
    pub keys: u64,
    /// How many bytes of keys and values those were.
    pub bytes: u64,
    /// The progress of each old shard; empty if the responding node is not the one copying.
    #[serde(with = "shards_bound")]
    pub sources: Vec<ResizeSource>,
    /// A sentence that says what is blocking the resize, or why it cancelled itself.
    pub problem: Option<String>,
}

/// The copy progress of one of the old shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResizeSource {
    /// The shard.
    pub shard: ShardId,
    /// The estimated fraction of its keys that has been copied, in thousandths.
    pub copied_permille: u16,
    /// The number of revisions by which the copy lags behind this shard.
    pub lag_revisions: u64,
}

/// The shards that a cluster has now, or had until a resize. Keys keep their revisions across a
/// resize, and every later revision of any shard is higher than all earlier revisions of all
/// shards. A revision therefore identifies its era.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardEra {
    /// The shards, with the groups that have their history.
    pub map: ShardMap,
    /// The revision at which all of these shards start. Everything written to them has a higher
    /// revision.
    pub since: Revision,
}
