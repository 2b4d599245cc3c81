//! TTLs of private leases that have ended, for backups that read an earlier revision.

use std::collections::{BTreeMap, VecDeque};

use aspen_core::LeaseId;

/// How many TTLs a leader remembers, in about 5 MiB. More suits long backups of busy shards.
const ENDED_TTLS_MAX: usize = 100_000;

/// The most recently ended private leases. Their ids are never used again.
#[derive(Debug, Default)]
pub(super) struct EndedTtls {
    ttls_ms: BTreeMap<LeaseId, u64>,
    oldest_first: VecDeque<LeaseId>,
}

impl EndedTtls {
    pub(super) fn add(&mut self, lease: LeaseId, ttl_ms: u64) {
        if self.oldest_first.len() >= ENDED_TTLS_MAX
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            self.ttls_ms.remove(&oldest);
        }
        self.ttls_ms.insert(lease, ttl_ms);
        self.oldest_first.push_back(lease);
    }

    pub(super) fn get(&self, lease: LeaseId) -> Option<u64> {
        self.ttls_ms.get(&lease).copied()
    }
}
