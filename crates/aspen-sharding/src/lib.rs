//! Sharding: key routing, replica placement, and a single store over many shards.
//!
//! Most applications should use the `aspen-db` crate, which handles sharding transparently.
//!
#![doc = concat!("```\n", include_str!("../examples/four_stores.rs"), "```")]
//!
//! * A key's *partition* is the bytes before its first zero byte, or the whole key if it has none
//!   ([`partition`]). All keys in a partition are stored in the same shard.
//! * Keys are routed by `shard = jump_hash(seahash(partition), shard_count)` ([`Router`]). This
//!   rule needs no lookup. It is part of the format and never changes. When a shard is added,
//!   [`jump_hash`] moves only the keys that the new shard receives.
//! * The [`Topology`] records which group and nodes serve each shard. It is versioned by an
//!   [`Epoch`]; never assume that your copy is the latest.
//! * [`placement`] decides where replicas should be and plans the next steps to get there.
//! * [`ShardedStore`] combines one store per shard into a single [`aspen_core::KeyValueStore`].
//!   Within a shard, transactions, revisions, history, watches and leases keep their usual
//!   semantics. Cross-shard reads and watches are merged, and their position is one revision per
//!   shard ([`ShardRevisions`]). Cross-shard writes are rejected.
//!
//! Architecture invariant: this crate depends only on `aspen-core`, and uses no network, disk or
//! clock.

mod cluster_access;
mod jump_hash;
mod partition;
pub mod placement;
mod router;
mod shard_count;
mod shard_set;
mod sharded_store;
mod sharded_watch;
mod topology;

pub use aspen_core::{SHARD_COUNT_MAX, ShardRevisions};
pub use cluster_access::ClusterAccess;
pub use jump_hash::jump_hash;
pub use partition::partition;
pub use router::Router;
pub use shard_count::{InvalidShardCount, SHARD_COUNT_MIN, ShardCount};
pub use shard_set::ShardSet;
pub use sharded_store::{
    SHARDS_ASKED_MAX, ShardedPage, ShardedRead, ShardedStore, WRITE_SHARDS_MAX,
};
pub use sharded_watch::{ShardedUpdate, ShardedWatchError, ShardedWatchStream};
pub use topology::{
    Epoch, InvalidTopology, SHARD_REPLICAS_MAX, ShardPlacement, ShardState, Topology,
    TopologyDecodeError,
};

/// Runs the examples of the page that a registry shows.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
