//! Reads and the ReadIndex rounds that make them linearizable.

mod key_reads;
mod lagging;
pub(crate) mod leadership;
pub(crate) mod lock_wait;
mod parts;
pub(crate) mod prepare_gate;
pub(crate) mod read_index;
pub(crate) mod read_rounds;
pub(crate) mod reader;
pub(crate) mod sole_member;
