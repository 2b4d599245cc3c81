//! Proposals on their way into the log and their replies back.

pub(crate) mod admission;
pub(crate) mod applied_index;
pub(crate) mod batcher;
pub(crate) mod entry_timelines;
pub(crate) mod entry_times;
pub(crate) mod proposer;
pub(crate) mod saturation;
pub(crate) mod waiting_proposals;
