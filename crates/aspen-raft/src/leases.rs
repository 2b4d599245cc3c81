//! Leases as the leader keeps them: deadlines, keep-alives and expiry.

pub(crate) mod clock;
mod copies;
pub(crate) mod deadlines;
pub(crate) mod expiry;
pub(crate) mod homes;
mod serving_time;
pub(crate) mod ttl_clock;
