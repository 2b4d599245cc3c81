//! Guides with examples. These modules contain only documentation.

pub mod snapshots;
pub mod transactions;
