//! Comparison of every state machine with the reference model, by the same random commands.
#![allow(clippy::unwrap_used, clippy::panic)]

mod canaries;
mod check;
mod equivalence;
mod lease_count;
mod model;
mod plan;
mod read_limit;
mod regressions;
mod subject;
