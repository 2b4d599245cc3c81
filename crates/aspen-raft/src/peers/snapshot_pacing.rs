//! The rate of snapshot transfers, for replica moves, followers that catch up, and repairs.

use std::sync::{Arc, OnceLock, Weak};

use aspen_core::KeyValueStore;
use aspen_core::pacing::{Clients, Throttle};

use super::chunk_window::CHUNK_BYTES_MAX;

/// The group may be a replica short meanwhile. So a transfer keeps the rate that ends it within
/// this many seconds, up to [`LARGE_SNAPSHOT_RATE`].
const PACED_SECONDS: u64 = 30;
const LARGE_SNAPSHOT_RATE: u64 = 32_000_000;

/// The store that reports the clients' latencies, once the node has one.
#[derive(Clone, Default)]
pub(crate) struct SnapshotPacing(pub(crate) Arc<OnceLock<Weak<dyn KeyValueStore>>>);

impl SnapshotPacing {
    pub(crate) async fn throttle(&self, len_bytes: u64) -> Arc<Throttle> {
        let store = self.0.get().filter(|_| len_bytes > CHUNK_BYTES_MAX as u64);
        let Some(store) = store.and_then(Weak::upgrade) else { return Throttle::unlimited() };
        let throttle = Throttle::yielding_to(store, Clients::All).await;
        throttle.set_floor((len_bytes / PACED_SECONDS).min(LARGE_SNAPSHOT_RATE));
        throttle
    }
}
