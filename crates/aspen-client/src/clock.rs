//! Correction of a wall clock that disagrees with those of the nodes.
//!
//! Other clients see a client's time in transaction ids, due times and rate limiters, where a wrong
//! one would harm them. The clock is corrected only if every node that is asked disagrees with it,
//! so that one node's wrong clock does not spread.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::time::Duration;

use aspen_core::GroupId;
use aspen_core::request::health::GetTime;
use aspen_core::request::{EncodedRequest, decode_response};
use aspen_core::runtime::{self, Instant};
use aspen_net::PeerAddress;
use tokio::sync::Mutex;

use crate::routing::routes::Affinity;
use crate::shared::Shared;

/// A smaller difference is left alone.
const TOLERANCE_MS: u64 = 1_000;

const CLOCKS_ASKED_MAX: usize = 3;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// The shortest time between two checks. They follow the refreshes of the routing table.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct ClusterClock {
    offset_ms: AtomicI64,
    /// When the last check began. Locked while one runs.
    checked: Mutex<Option<Instant>>,
}

impl ClusterClock {
    pub(crate) fn now_ms(&self) -> u64 {
        runtime::unix_time_ms().saturating_add_signed(self.offset_ms.load(Relaxed))
    }
}

impl Shared {
    /// Compares the clock with that of a peer that has just answered, unless it was done recently.
    pub(crate) async fn check_clock(&self, peer: &PeerAddress) {
        let mut checked = self.clock.checked.lock().await;
        if checked.is_some_and(|checked| runtime::elapsed(checked) < CHECK_INTERVAL) {
            return;
        }
        *checked = Some(runtime::now());
        let Some(offset_ms) = self.smallest_offset_ms(peer).await else { return };
        if self.clock.offset_ms.swap(offset_ms, Relaxed) == 0 && offset_ms != 0 {
            tracing::warn!(offset_ms, "this machine's clock is wrong; using that of the nodes");
        }
    }

    /// Asks further peers until one agrees with this clock.
    async fn smallest_offset_ms(&self, first: &PeerAddress) -> Option<i64> {
        let (mut smallest, mut asked) = (self.offset_ms(first).await?, BTreeSet::new());
        asked.insert(first.endpoint);
        while smallest != 0
            && asked.len() < CLOCKS_ASKED_MAX
            && let Some(peer) = self.routes.pick(GroupId::META, Affinity::Any, &asked)
        {
            asked.insert(peer.endpoint);
            let offset_ms = self.offset_ms(&peer).await;
            smallest = offset_ms.filter(|other| other.abs() < smallest.abs()).unwrap_or(smallest);
        }
        Some(smallest)
    }

    /// Returns how far a peer's clock is ahead, or zero if the difference is tolerable.
    async fn offset_ms(&self, peer: &PeerAddress) -> Option<i64> {
        let (request, sent_ms) = (EncodedRequest::new(&GetTime).ok()?, runtime::unix_time_ms());
        let response = self.channel.request(peer, request, ANSWER_TIMEOUT).await.ok()?;
        let peer_ms = decode_response::<GetTime>(response).ok()?;
        let nearest_ms = peer_ms.max(sent_ms).min(runtime::unix_time_ms());
        let offset_ms = peer_ms.checked_signed_diff(nearest_ms)?;
        Some(if offset_ms.unsigned_abs() <= TOLERANCE_MS { 0 } else { offset_ms })
    }
}
