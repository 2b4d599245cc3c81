//! Applying committed entries over memtable and on-disk state.

pub(crate) mod applier;
pub(crate) mod in_memory;
pub(crate) mod large_deletes;
pub(crate) mod prefetch;
pub(crate) mod range_conflicts;
pub(crate) mod tables;
