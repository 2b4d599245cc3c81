//! Retries of requests: admission, deadlines, backoff and outages.

pub(crate) mod admission;
pub(crate) mod attempts;
pub(crate) mod backoff;
pub(crate) mod breaker;
pub(crate) mod deadline;
pub(crate) mod rerouting;
pub(crate) mod succession;
