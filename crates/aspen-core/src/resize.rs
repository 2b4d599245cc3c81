//! Changes of the number of shards, as operators ask for them and clients learn of them.

use std::num::NonZeroU32;

use serde::{Deserialize, Serialize};

use crate::codec::bounded::bounded_by;
use crate::{Revision, SHARD_COUNT_MAX, ShardId, ShardMap};

/// How many sets of shards a cluster keeps readable at most, the present one included.
pub const SHARD_ERAS_MAX: usize = 16;

const SHARDS_MAX: usize = SHARD_COUNT_MAX as usize;

bounded_by!(shards_bound, SHARDS_MAX);

/// What an operator wants of the number of shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[doc(alias = "resharding")]
pub enum ResizeRequest {
    /// Begins to change it, and answers at once. While the same is under way, only its rate
    /// changes.
    Start {
        /// The new number, 1 to [`SHARD_COUNT_MAX`].
        shards: u16,
        /// How many millions of bytes of keys and values are copied in a second at most; 0 for no
        /// limit. `None` keeps the limit of a change that is under way; a new one has none.
        mb_per_s: Option<u32>,
    },
    /// Stops to copy keys until [`ResizeRequest::Resume`].
    Pause,
    /// Goes on with copying.
    Resume,
    /// Gives up; the shards stay as they are. Refused once the new ones have taken over.
    Cancel,
    /// Changes nothing.
    Status,
}

/// How far a change of the number of shards has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ResizePhase {
    /// The new shards get their replicas.
    Preparing,
    /// Keys are copied into them.
    Copying,
    /// The changes since then are copied, until few are missing.
    Following,
    /// The old shards are closed and hand over their last changes.
    #[doc(alias = "cutover")]
    Switching,
    /// The new shards have taken over.
    Done,
    /// It was given up.
    Cancelled,
}

/// The state of a change of the number of shards, the last one if none is under way.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResizeStatus {
    /// The number of shards before.
    pub from: u16,
    /// The number of shards after.
    pub to: u16,
    /// How far it has come.
    pub phase: ResizePhase,
    /// Whether an operator has stopped it.
    pub is_paused: bool,
    /// The limit on the copy, in millions of bytes a second.
    pub mb_per_s_max: Option<NonZeroU32>,
    /// When it began, in Unix milliseconds.
    pub begun_ms: u64,
    /// When it ended, in Unix milliseconds.
    pub ended_ms: Option<u64>,
    /// How many keys were copied since this node's copier has begun.
    pub keys: u64,
    /// How many bytes of keys and values those were.
    pub bytes: u64,
    /// Each of the old shards; empty when the answering node does not copy.
    #[serde(with = "shards_bound")]
    pub sources: Vec<ResizeSource>,
    /// What is in the way, or why the resize cancelled itself, in a sentence.
    pub problem: Option<String>,
}

/// How far the keys of one of the old shards are copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResizeSource {
    /// The shard.
    pub shard: ShardId,
    /// The part of its keys that is copied, in thousandths, as far as can be told.
    pub copied_permille: u16,
    /// How many of its revisions are not copied yet.
    pub lag_revisions: u64,
}

/// The shards that a cluster has, or had until their number changed. Keys keep their revisions when
/// the number changes, and every later revision of any shard is above all earlier ones of all: so a
/// revision tells to which era it belongs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardEra {
    /// The shards, with the groups that have their history.
    pub map: ShardMap,
    /// The revision from which on all of them count. What was written there is above it.
    pub since: Revision,
}
