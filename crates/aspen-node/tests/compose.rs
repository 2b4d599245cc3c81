//! Composed nodes in one process: no sockets, no files but snapshots.
#![allow(clippy::unwrap_used, clippy::panic)]

#[path = "compose/abandoned.rs"]
mod abandoned;
#[path = "compose/cluster.rs"]
mod cluster;
#[path = "compose/disk.rs"]
mod disk;
#[path = "compose/growing.rs"]
mod growing;
#[path = "compose/joining.rs"]
mod joining;
#[cfg(not(madsim))]
#[path = "compose/large_transactions.rs"]
mod large_transactions;
#[path = "compose/leases.rs"]
mod leases;
#[path = "compose/memory_net.rs"]
mod memory_net;
#[path = "compose/placement.rs"]
mod placement;
#[path = "compose/positions.rs"]
mod positions;
#[path = "compose/resizing.rs"]
mod resizing;
#[path = "compose/resizing_combined.rs"]
mod resizing_combined;
#[path = "compose/same_answers.rs"]
mod same_answers;
#[path = "compose/sharding.rs"]
mod sharding;
#[cfg(not(madsim))]
#[path = "compose/sql.rs"]
mod sql;
#[path = "compose/unlogged_reads.rs"]
mod unlogged_reads;
#[path = "compose/watching.rs"]
mod watching;
