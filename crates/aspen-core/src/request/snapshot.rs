//! Requests for cross-shard snapshots.

use serde::{Deserialize, Serialize};

use super::access::TICKET_PREFIXES_MAX;
use crate::codec::bounded::bounded_by;
use crate::{GroupId, KeyRange, ShardId};

/// The maximum number of ranges in a [`TakeSnapshot`]: one for each prefix of a ticket.
pub const SNAPSHOT_RANGES_MAX: usize = TICKET_PREFIXES_MAX;

bounded_by!(ranges_bound, SNAPSHOT_RANGES_MAX);

/// Asks a node to lock busy ranges briefly, and to return a revision of each shard.
///
/// The node takes one snapshot for all waiting callers, and pauses before the next, so that readers
/// cannot starve writers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakeSnapshot {
    /// The group of the first shard. Any node can respond, but callers meet at its leader.
    pub group: GroupId,
    /// The shards, in ascending order.
    pub shards: Vec<ShardId>,
    /// At most [`SNAPSHOT_RANGES_MAX`] ranges.
    #[serde(with = "ranges_bound")]
    pub ranges: Vec<KeyRange>,
}

/// Asks for the ranges that the caller's ticket may read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetReadableRanges;
