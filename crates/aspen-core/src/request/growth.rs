//! Requests for automatic growth, and for the measurements that resizes need.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{EndpointKey, GroupId};

/// Asks every node for its clients' latencies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GetLatencies {
    /// See [`crate::pacing::Clients::All`].
    All,
    /// The nodes stop counting the caller's requests for a moment.
    WithoutCaller,
    /// Passed on by a node, with the client whose requests do not count.
    Forwarded(Option<EndpointKey>),
}

/// Asks one node how much it stores, and how much more it can.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetSpace;

/// A node's use of its disk, in bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeSpace {
    /// The size of each replica with its history.
    pub replicas: BTreeMap<GroupId, u64>,
    /// What is in use on the disk, by any program.
    pub used_bytes: u64,
    /// How much more fits before puts are refused; `None` if that is unknown.
    pub room_bytes: Option<u64>,
}

/// The limits within which a cluster adds shards by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GrowthPolicy {
    /// The most shards to grow to.
    pub shards_max: u16,
    /// A shard that is larger than this calls for more shards.
    pub shard_bytes_max: u64,
    /// How long a resize is announced before it starts.
    pub notice_ms: u64,
    /// Whether a store with one shard may grow. It then has no store-wide revision any more.
    pub from_one_shard: bool,
}

impl GrowthPolicy {
    /// Returns a policy for shards of up to 16 GiB, with a notice of ten minutes.
    pub fn up_to(shards_max: u16) -> Self {
        Self { shards_max, shard_bytes_max: 16 << 30, notice_ms: 600_000, from_one_shard: false }
    }
}

/// Turns automatic growth on or off. A resize that has started continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetGrowth {
    /// `None` turns it off.
    pub policy: Option<GrowthPolicy>,
}

/// Asks what automatic growth will do. The response is `None` while it is off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetGrowth;

/// The state of automatic growth.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrowthStatus {
    /// Its limits.
    pub policy: GrowthPolicy,
    /// The next resize, if one is needed.
    pub plan: Option<GrowthPlan>,
}

/// A resize that the cluster has announced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrowthPlan {
    /// The new number of shards.
    pub shards: u16,
    /// Why they are needed, for operators.
    pub reason: String,
    /// The rest of the notice.
    pub starts_in_ms: u64,
    /// Why it cannot start at the moment, for operators.
    pub obstacle: Option<String>,
}
