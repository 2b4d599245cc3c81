//! Documents over the reference store, as their users see them.
#![cfg(feature = "documents")]
#![allow(clippy::result_large_err)]

mod collections;
mod field_list;
mod generated;
mod hostile;
mod large;
mod latest;
mod model;
mod operations;
mod public_data;
mod queries;
mod stored;
mod support;
mod typed;
