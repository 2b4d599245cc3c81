//! Tests of the SQLite state machine.
#![allow(clippy::unwrap_used, clippy::panic)]

mod blocks;
mod cold;
mod concurrency;
mod crash;
mod damage;
mod digest;
mod disputes;
mod files;
mod loads;
mod model;
mod neighbours;
mod old_formats;
mod pins;
mod query;
mod snapshots;
mod support;
mod sustained;
mod writing;
