//! Reads, scans and changes over memtable and on-disk state, on threads of their own.

pub(crate) mod changes;
mod deleted_run;
pub(crate) mod disk_waits;
pub(crate) mod pinned;
pub(crate) mod pool;
pub(super) mod read_ahead;
pub(crate) mod reader;
pub(crate) mod scan;
pub(crate) mod view;
