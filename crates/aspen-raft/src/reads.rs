//! Reads and the ReadIndex rounds that make them linearizable.

mod leadership;
pub(crate) mod lock_wait;
mod parts;
pub(crate) mod read_rounds;
pub(crate) mod reader;
pub(crate) mod sole_member;
