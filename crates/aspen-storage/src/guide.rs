//! Guides with examples. These modules contain only documentation.

pub mod sql;
