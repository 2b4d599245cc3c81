//! Tests of the SQLite state machine.
#![allow(clippy::unwrap_used, clippy::panic)]

mod blocks;
mod concurrency;
mod crash;
mod damage;
mod digest;
mod files;
mod loads;
mod model;
mod pins;
mod query;
mod snapshots;
mod support;
mod upgrade;
mod writing;
