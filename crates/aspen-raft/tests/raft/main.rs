//! Groups of nodes over an in-memory network, through the public interface only.
#![allow(clippy::unwrap_used, clippy::panic, clippy::expect_used)]

mod cluster;
mod log_double;
mod network;
mod read_index;
mod replica;
mod state_double;
mod wire;

mod appends;
mod basics;
mod batching;
mod failover;
mod faults;
mod flow;
mod full_disk;
mod internal;
mod joint;
mod key_ttls;
mod leases;
mod load;
mod locks;
mod membership;
mod notices;
mod partitions;
mod pins;
mod pipelining;
mod replication;
mod restart;
mod separation;
mod sick_nodes;
mod snapshot_streams;
mod snapshots;
mod votes;
