//! Counters that request handlers update, for status reports and `/metrics`.

pub(crate) mod foreground;
pub(crate) mod proposals;
pub(crate) mod requests;

use std::sync::{Arc, Weak};

use aspen_core::runtime::{self, Instant};
use aspen_storage::RedbLogStore;

pub(crate) struct NodeCounters {
    pub(crate) started: Instant,
    /// For its metrics. Whoever has composed the node owns it.
    pub(crate) log: Weak<RedbLogStore>,
    pub(crate) proposals: proposals::ProposalCounters,
    pub(crate) requests: requests::RequestMetrics,
    pub(crate) foreground: foreground::Foreground,
}

impl NodeCounters {
    pub(crate) fn new(log: &Arc<RedbLogStore>) -> Self {
        Self {
            started: runtime::now(),
            log: Arc::downgrade(log),
            proposals: Default::default(),
            requests: Default::default(),
            foreground: Default::default(),
        }
    }
}
