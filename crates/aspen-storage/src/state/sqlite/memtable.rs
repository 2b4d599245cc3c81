//! The memtable: recent changes in memory, which the log covers and the on-disk state does not hold
//! yet.

pub(crate) mod answers;
pub(super) mod block;
mod block_cache;
pub(crate) mod cache;
pub(super) mod chunk;
pub(super) mod deleted_ranges;
pub(crate) mod layers;
pub(super) mod limits;
pub(super) mod memory_reads;
