//! Leases as the leader keeps them: deadlines, keep-alives and expiry.

pub(crate) mod clock;
mod copies;
pub(crate) mod deadlines;
pub(crate) mod expiry;
mod group_time;
pub(crate) mod homes;
mod key_expiry;
mod key_ttls;
pub(crate) mod overdue;
mod serving_time;
pub(crate) mod ttl_clock;
pub(crate) mod write_needs;
