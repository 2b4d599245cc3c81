//! Links with a limited bandwidth. Without a limit, nothing here sleeps or draws a number.

use std::time::Duration;

use aspen_core::runtime::progress::Progress;
use aspen_core::runtime::sim::sleep;
use madsim::time::TimeHandle;

use super::{Effect, Party, Passage, SimNetwork};

/// As in the real transport, messages up to this size overtake the larger ones.
const SMALL_BYTES_MAX: usize = 16 * 1024;

const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

/// One direction between two parties.
#[derive(Default)]
pub(super) struct LimitedLink {
    /// The simulated time at which everything so far has been sent.
    busy_until: Duration,
    bulk_bytes: usize,
}

impl SimNetwork {
    /// Returns the bytes of all large messages that were sent over limited links.
    pub(crate) fn bulk_bytes(&self) -> usize {
        self.state.lock().limited_links.values().map(|link| link.bulk_bytes).sum()
    }

    /// Queues a message on its link, and returns the time until its last byte is sent.
    pub(super) fn occupy_link(&self, passage: Passage) -> Duration {
        let mut state = self.state.lock();
        let rates = state.effects(passage).filter_map(|effect| match effect {
            Effect::Bandwidth(rate) => Some(*rate),
            _ => None,
        });
        let Some(rate) = rates.min() else { return Duration::ZERO };
        // A real sender has no connection to a dead process.
        if matches!(passage.to, Party::Node(node) if !state.servers.contains_key(&node)) {
            return Duration::ZERO;
        }
        let own = Duration::from_micros(passage.len as u64 * 1_000_000 / rate);
        let now = TimeHandle::current().elapsed();
        let link = state.limited_links.entry((passage.from, passage.to)).or_default();
        link.busy_until = link.busy_until.max(now) + own;
        if passage.len <= SMALL_BYTES_MAX {
            return own;
        }
        link.bulk_bytes += passage.len;
        link.busy_until.saturating_sub(now)
    }
}

/// Waits while a message is sent. Progress is in the carrier's time, so a limit must not be
/// combined with skewed clocks.
pub(super) async fn transmit(mut left: Duration, progress: &Progress) {
    while left > PROGRESS_INTERVAL {
        sleep(PROGRESS_INTERVAL).await;
        left -= PROGRESS_INTERVAL;
        progress.advance();
    }
    if left >= Duration::from_millis(1) {
        sleep(left).await;
    }
}
