//! Keeping a continuous backup up to date.

pub(crate) mod ancestry;
pub(crate) mod feed;
pub(crate) mod follower;
pub(crate) mod metrics;
pub(crate) mod plan;
pub(crate) mod readable;
pub(crate) mod recorder;
pub(crate) mod retry;
pub(crate) mod segment_writer;
pub(crate) mod witness;
