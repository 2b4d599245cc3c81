//! Flushing: moving the memtable into the on-disk state.

pub(crate) mod checkpoint;
pub(crate) mod flusher;
mod maintenance;
mod merges;
mod sizing;
pub(crate) mod space;
pub(crate) mod stuck_checkpoint;
pub(crate) mod throttle;
pub(crate) mod timer;
pub(crate) mod write;
pub(crate) mod writeback;
