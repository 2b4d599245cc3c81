//! Documents over the reference store, as their users see them.
#![cfg(feature = "documents")]

mod collections;
mod field_list;
mod generated;
mod hostile;
mod large;
mod latest;
mod model;
mod operations;
mod orders;
mod overlapping;
mod public_data;
mod queries;
mod short_answers;
mod stored;
mod support;
mod typed;
