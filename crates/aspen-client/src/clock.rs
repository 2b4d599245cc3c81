//! Correction of a wall clock that disagrees with those of the nodes.
//!
//! Other clients see a client's time in transaction ids, due times and rate limiters, where a wrong
//! one would harm them. The clock is corrected only if every node that answers disagrees with it,
//! and those are at least two unless no other is known, so that one wrong clock does not spread.

use std::collections::BTreeSet;
use std::time::Duration;

use aspen_core::GroupId;
use aspen_core::request::health::GetTime;
use aspen_core::request::{EncodedRequest, decode_response};
use aspen_core::runtime::{self, BootInstant, Instant};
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
    last: parking_lot::Mutex<Option<ClockComparison>>,
    /// When the last check began. Locked while one runs.
    checked: Mutex<Option<Instant>>,
}

/// The result of a check.
#[derive(Clone, Copy)]
struct ClockComparison {
    at: BootInstant,
    wall_ms: u64,
    offset_ms: i64,
}

impl ClockComparison {
    /// Returns what the wall clock would show without its jump, if it has jumped since.
    fn without_jump(&self, wall_ms: u64) -> Option<u64> {
        let elapsed_ms = u64::try_from(self.at.elapsed().as_millis()).ok()?;
        Some(self.wall_ms.saturating_add(elapsed_ms))
            .filter(|it| it.abs_diff(wall_ms) > TOLERANCE_MS)
    }

    fn correct(&self, wall_ms: u64) -> u64 {
        self.without_jump(wall_ms).unwrap_or(wall_ms).saturating_add_signed(self.offset_ms)
    }
}

impl ClusterClock {
    pub(crate) fn now_ms(&self) -> u64 {
        let wall_ms = runtime::unix_time_ms();
        self.last.lock().map_or(wall_ms, |last| last.correct(wall_ms))
    }

    /// Returns whether the wall clock was set since the last check.
    pub(crate) fn has_jumped(&self) -> bool {
        self.last.lock().is_some_and(|last| last.without_jump(runtime::unix_time_ms()).is_some())
    }
}

impl Shared {
    /// Compares the clock with that of a peer that has just answered, unless it was done recently.
    pub(crate) async fn check_clock(&self, peer: &PeerAddress) {
        let mut checked = self.clock.checked.lock().await;
        let is_recent = checked.is_some_and(|checked| runtime::elapsed(checked) < CHECK_INTERVAL);
        if is_recent && !self.clock.has_jumped() {
            return;
        }
        *checked = Some(runtime::now());
        // Taken first, so that a jump during the check is noticed afterwards.
        let (at, wall_ms) = (BootInstant::now(), runtime::unix_time_ms());
        let is_alone = self.routes.peer_count() == 1;
        let Some(offset_ms) = self.smallest_offset_ms(peer, is_alone).await else { return };
        if is_alone && offset_ms != 0 {
            // The next refresh may name other nodes.
            *checked = None;
        }
        let previous = self.clock.last.lock().replace(ClockComparison { at, wall_ms, offset_ms });
        if offset_ms != 0 && previous.is_none_or(|previous| previous.offset_ms == 0) {
            tracing::warn!(offset_ms, "this machine's clock is wrong; using that of the nodes");
        }
    }

    /// Asks further peers until one agrees with this clock. Returns `None` if too few answer.
    async fn smallest_offset_ms(&self, first: &PeerAddress, is_alone: bool) -> Option<i64> {
        let (mut smallest, mut asked) = (self.offset_ms(first).await?, BTreeSet::new());
        asked.insert(first.endpoint);
        let mut is_confirmed = is_alone;
        while smallest != 0
            && asked.len() < CLOCKS_ASKED_MAX
            && let Some(peer) = self.routes.pick(GroupId::META, Affinity::Any, &asked)
        {
            asked.insert(peer.endpoint);
            let offset_ms = self.offset_ms(&peer).await;
            is_confirmed |= offset_ms.is_some();
            smallest = offset_ms.filter(|other| other.abs() < smallest.abs()).unwrap_or(smallest);
        }
        (smallest == 0 || is_confirmed).then_some(smallest)
    }

    /// Returns how far a peer's clock is ahead, or zero if the difference is tolerable.
    async fn offset_ms(&self, peer: &PeerAddress) -> Option<i64> {
        let (request, sent_ms) = (EncodedRequest::new(&GetTime).ok()?, runtime::unix_time_ms());
        let response = self.channel.call(peer, request.into(), ANSWER_TIMEOUT).await.ok()?;
        let peer_ms = decode_response::<GetTime>(response).ok()?;
        let nearest_ms = peer_ms.max(sent_ms).min(runtime::unix_time_ms());
        let offset_ms = peer_ms.checked_signed_diff(nearest_ms)?;
        Some(if offset_ms.unsigned_abs() <= TOLERANCE_MS { 0 } else { offset_ms })
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_jump_of_the_wall_clock_does_not_move_the_corrected_time() {
        let slow = ClockComparison { at: BootInstant::now(), wall_ms: 400_000, offset_ms: 600_000 };
        runtime::sleep(Duration::from_secs(5)).await;
        for wall_ms in [405_000, 1_005_000, 9_000_000, 0] {
            assert_eq!(slow.correct(wall_ms), 1_005_000);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_time_after_a_suspend_is_no_jump() {
        runtime::replay(1, async {
            let (at, wall_ms) = (BootInstant::now(), runtime::unix_time_ms());
            let clock = ClusterClock::default();
            *clock.last.lock() = Some(ClockComparison { at, wall_ms, offset_ms: 0 });
            runtime::suspend_replay(Duration::from_secs(16));
            assert_eq!((clock.now_ms(), clock.has_jumped()), (wall_ms + 16_000, false));
        })
        .await;
    }
}
