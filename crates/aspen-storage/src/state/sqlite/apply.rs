//! Applying committed entries over head and body.

pub(crate) mod applier;
pub(crate) mod in_memory;
pub(crate) mod prefetch;
pub(crate) mod range_conflicts;
pub(crate) mod tables;
