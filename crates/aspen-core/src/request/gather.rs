//! The request of [`KeyValueStore::gather`](crate::KeyValueStore::gather).

use serde::{Deserialize, Serialize};

use crate::{GatherRequest, GroupId, Revision};

/// Reads keys, ranges and their targets in one shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gather {
    /// The shard's group.
    pub group: GroupId,
    /// What to read.
    pub request: GatherRequest,
    /// The revision, or `None` for a linearizable read.
    pub at: Option<Revision>,
}
