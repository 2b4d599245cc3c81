//! Adapters between openraft and the rest of the crate.

pub(crate) mod append_queue;
pub(crate) mod apply_backlog;
#[cfg(test)]
pub(crate) mod conformance;
pub(crate) mod durability;
pub(crate) mod entry_cache;
pub(crate) mod entry_memory;
pub(crate) mod log;
pub(crate) mod log_end;
pub(crate) mod network;
pub(crate) mod peer_link;
pub(crate) mod runtime;
pub(crate) mod snapshot_data;
pub(crate) mod state_machine;
pub(crate) mod types;
pub(crate) mod wire;
