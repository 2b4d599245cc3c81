//! Guides with examples. These modules contain only documentation.

pub mod leases;
pub mod stores;
pub mod watches;
