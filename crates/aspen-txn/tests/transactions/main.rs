//! Tests of the public interface of transactions, over the reference store.
#![allow(clippy::unwrap_used, clippy::panic)]

mod builder;
mod concurrent_reads;
mod conflicts;
mod conformance;
mod cross_shard;
mod guide;
mod leases;
mod limits;
mod model;
mod ranges;
mod retries;
mod serializability;
mod shards;
mod snapshots;
mod stamps;
mod support;
mod turns;
