//! Counters that request handlers update, for status reports and `/metrics`.

pub(crate) mod foreground;
pub(crate) mod proposals;
pub(crate) mod requests;
