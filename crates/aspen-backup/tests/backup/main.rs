//! Tests of backups of stores in memory.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test stops where it fails")]

mod ancestry;
mod bucket;
mod choice;
mod damage;
mod downloads;
mod follow;
mod histories;
mod objects;
mod refusals;
mod round_trip;
mod shaky_shard;
mod support;
mod transfer;
