//! The requests that a client makes, one kind in each module.

pub(crate) mod cluster_access;
pub(crate) mod compaction;
pub(crate) mod control;
mod gather;
pub(crate) mod lease;
pub(crate) mod participant;
pub(crate) mod propose;
pub(crate) mod read;
pub(crate) mod request;
pub(crate) mod sealing;
pub(crate) mod sql;
pub(crate) mod turns;
pub(crate) mod write;
