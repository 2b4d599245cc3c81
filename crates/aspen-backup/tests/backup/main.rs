//! Tests of backups of stores in memory.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test stops where it fails")]

mod damage;
mod follow;
mod objects;
mod refusals;
mod round_trip;
mod shaky_shard;
mod support;
mod transfer;
