//! The layers over the reference store, as their users see them.
//!
//! The first modules test tuples, subspaces and directories. All suites share one binary, so that
//! the async functions that they call are compiled once.
#![allow(clippy::unwrap_used, clippy::panic)]

mod allocation;
mod directories;
mod generated;
mod golden;
mod guide;
mod hostile;
mod order;
mod shards;
mod stored;
mod stores;
mod support;
mod typed;

mod coordination;
mod coordination_beside_writers;
mod coordination_over_shards;
mod documents;
mod index;
mod long_operations;
mod time_series;
