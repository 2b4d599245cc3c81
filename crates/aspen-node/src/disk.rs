//! The data directory, and the guard against a full disk.

#[cfg_attr(madsim, allow(dead_code, reason = "a simulation only recovers directories"))]
pub(crate) mod data_dir;
pub(crate) mod guard;
