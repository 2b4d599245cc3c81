//! A limit on the congestion window that keeps the queue at a slow link short.
//!
//! CUBIC slows down only when the link's buffer overflows. A home router may buffer seconds of
//! data, and heartbeats that wait behind it cause elections.

use std::time::{Duration, Instant};

use super::shared_link::{DELAY_PERIOD, Share, SharedLink};

/// The queueing delay that is tolerated, in addition to a quarter of the round trip.
const QUEUE_DELAY_MAX: Duration = Duration::from_millis(100);

/// The lowest limit: two packets, or 12 ms at 2 Mbit/s.
const LIMIT_BYTES_MIN: u64 = 3_000;

/// The limit before anything is known of the path. Separate processes cannot share a pool.
const FIRST_LIMIT_BYTES: u64 = 12_000;

/// Up to this size, the limit grows even while the connection does not use it.
const UNUSED_LIMIT_BYTES_MAX: u64 = 64 * 1024;

/// A delay that outlasts this many rounds is not this endpoint's queue: the path has changed,
/// or other traffic fills the buffer.
const DELAYED_ROUNDS_MAX: u32 = 30;

/// A crowd keeps a queue even at the lowest limit, and would otherwise accept ever more delay.
const CROWD_ACCEPTED_MAX: Duration = Duration::from_millis(200);

#[derive(Clone, Debug)]
pub(super) struct QueueLimit {
    bytes: u64,
    began: Instant,
    share: Share,
    /// The acknowledged bytes, which fade within a few round trips, and when they last did.
    delivered: (f64, Instant),
    shortest: Duration,
    /// The shortest round trip, less the queue that other connections saw when this one began.
    unqueued: Option<Duration>,
    /// A delay that has lasted, and now counts as part of the path.
    accepted: Duration,
    /// When the current run of delayed acknowledgements began, and their bytes.
    round: Option<(Instant, u64)>,
    delayed_rounds: u32,
}

impl QueueLimit {
    pub(super) fn new(link: SharedLink, now: Instant) -> Self {
        Self {
            bytes: FIRST_LIMIT_BYTES,
            began: now,
            share: Share::new(link),
            delivered: (0.0, now),
            shortest: Duration::MAX,
            unqueued: None,
            accepted: Duration::ZERO,
            round: None,
            delayed_rounds: 0,
        }
    }

    pub(super) fn window(&self) -> u64 {
        self.bytes.min(self.own_window().saturating_add(self.share.available()))
    }

    /// The window that the connection's recent rate justifies.
    fn own_window(&self) -> u64 {
        LIMIT_BYTES_MIN + self.delivered.0 as u64
    }

    /// The round trip without a queue.
    fn base(&self) -> Duration {
        self.unqueued.unwrap_or_default() + self.accepted
    }

    pub(super) fn on_sent(&mut self, now: Instant, bytes: u64) {
        self.set_in_flight(now, self.share.in_flight + bytes);
    }

    pub(super) fn set_in_flight(&mut self, now: Instant, bytes: u64) {
        self.fade(now);
        self.share.update(bytes, self.own_window());
    }

    fn fade(&mut self, now: Instant) {
        let (bytes, faded_at) = self.delivered;
        if now > faded_at {
            let ages = (now - faded_at).div_duration_f64(self.base() * 2 + QUEUE_DELAY_MAX);
            self.delivered = (bytes * (-ages).exp(), now);
        }
    }

    pub(super) fn on_ack(
        &mut self,
        now: Instant,
        round_trip: Duration,
        bytes: u64,
        is_app_limited: bool,
    ) {
        let is_shared_queue = self.measure(now, round_trip);
        self.fade(now);
        self.delivered.0 += bytes as f64;
        let base = self.base();
        let tolerated = base + base / 4 + QUEUE_DELAY_MAX;
        if round_trip <= tolerated {
            (self.round, self.delayed_rounds) = (None, 0);
            if !is_app_limited || self.bytes < UNUSED_LIMIT_BYTES_MAX {
                let is_clear = round_trip + QUEUE_DELAY_MAX / 2 <= tolerated;
                self.bytes = self.bytes.saturating_add(if is_clear { bytes } else { bytes / 16 });
            }
            return;
        }
        let Some((began, acked)) = &mut self.round else {
            self.round = Some((now, 0));
            return;
        };
        *acked += bytes;
        let elapsed = now.saturating_duration_since(*began);
        if elapsed < tolerated {
            return;
        }
        // A little less than the link delivers within the tolerated round trip.
        let fitting = *acked as f64 * tolerated.div_duration_f64(elapsed) * 0.9;
        self.bytes = self.bytes.min(fitting as u64).max(LIMIT_BYTES_MIN);
        self.round = None;
        self.delayed_rounds += 1;
        if self.delayed_rounds >= DELAYED_ROUNDS_MAX {
            self.accepted += round_trip - base;
            if is_shared_queue && self.accepted < self.share.link.own_delay_max() * 2 {
                self.accepted = self.accepted.min(CROWD_ACCEPTED_MAX);
            }
        }
    }

    /// Updates the base with a sample, and returns whether all connections see a queue.
    fn measure(&mut self, now: Instant, round_trip: Duration) -> bool {
        let link = &self.share.link;
        self.shortest = self.shortest.min(round_trip);
        let lowest = self.shortest.saturating_sub(link.own_delay_max());
        let first = || round_trip.saturating_sub(link.latest_delay(now));
        let unqueued = self.unqueued.unwrap_or_else(first).max(lowest).min(round_trip);
        let common_delay = link.common_delay(now, round_trip - unqueued);
        let is_shared_queue = common_delay > QUEUE_DELAY_MAX / 2;
        // The first estimate may have come from a queue on another connection's own link.
        let is_refuted = !is_shared_queue && now >= self.began + DELAY_PERIOD * 3;
        self.unqueued = Some(if is_refuted { self.shortest } else { unqueued });
        self.accepted = self.accepted.min(round_trip - unqueued);
        is_shared_queue
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use aspen_core::runtime;

    use super::*;

    const PACKET_BYTES: u64 = 1_250;

    /// Returns the limit after phases with a duration and a round trip in ms, at 250 kB/s.
    fn limit_after(phases: &[(u64, u64)]) -> u64 {
        let mut now = runtime::now().into_std();
        let mut limit = QueueLimit::new(SharedLink::default(), now);
        for (duration_ms, round_trip_ms) in phases {
            for _ in 0..duration_ms / 4 {
                now += Duration::from_millis(4);
                limit.on_ack(now, Duration::from_millis(*round_trip_ms), 1_000, false);
            }
        }
        limit.window()
    }

    #[test]
    fn only_a_standing_queue_limits_the_window() {
        assert!(limit_after(&[(10_000, 2_000)]) > 2_500_000);
        assert!(limit_after(&[(1_000, 1), (40, 900), (100, 1)]) > 250_000);
        assert!((20_000..25_000).contains(&limit_after(&[(100, 1), (1_000, 400)])));
    }

    #[test]
    fn the_limit_rises_when_the_queue_is_gone_or_the_path_stays_longer() {
        assert!(limit_after(&[(100, 1), (1_000, 400), (1_000, 1)]) > 250_000);
        assert!(limit_after(&[(100, 1), (5_000, 400)]) > 250_000);
    }

    /// Sends 20,000 packets through a link with an endless buffer. Each of the `senders` has had
    /// light traffic, and is replaced by a new connection after every 100 packets if `reconnects`.
    /// Returns the longest queue in ms, and the link's utilisation.
    fn crowd(senders: usize, mbit: u32, round_trip_ms: u64, reconnects: bool) -> (u128, f64) {
        let (link, began) = (SharedLink::default(), runtime::now().into_std());
        let path = Duration::from_millis(round_trip_ms);
        let packet_time = Duration::from_micros(PACKET_BYTES * 8) / mbit;
        let mut used = QueueLimit::new(link.clone(), began);
        used.on_ack(began, path, UNUSED_LIMIT_BYTES_MAX - FIRST_LIMIT_BYTES, true);
        let mut limits = vec![(used, 0); senders];
        let began = began + Duration::from_secs(60);
        let (mut now, mut free_at, mut longest) = (began, began, Duration::ZERO);
        let (mut flying, mut ready) = (VecDeque::new(), 0..senders);
        for _ in 0..20_000 {
            for sender in ready {
                let (limit, sent) = &mut limits[sender];
                if *sent == 100 && limit.share.in_flight == 0 {
                    (*limit, *sent) = (QueueLimit::new(link.clone(), now), 0);
                }
                while *sent < 100 && limit.share.in_flight + PACKET_BYTES <= limit.window() {
                    limit.on_sent(now, PACKET_BYTES);
                    *sent += u32::from(reconnects);
                    free_at = free_at.max(now) + packet_time;
                    longest = longest.max(free_at - now);
                    flying.push_back((sender, now, free_at + path));
                }
            }
            let Some((sender, sent_at, acked_at)) = flying.pop_front() else { panic!("stuck") };
            (now, ready) = (acked_at, sender..sender + 1);
            let limit = &mut limits[sender].0;
            limit.on_ack(now, now - sent_at, PACKET_BYTES, false);
            limit.set_in_flight(now, limit.share.in_flight - PACKET_BYTES);
        }
        (longest.as_millis(), (packet_time * 20_000).div_duration_f64(now - began))
    }

    #[test]
    fn many_connections_keep_the_queue_short_together() {
        for (senders, reconnects) in [(1, false), (3, true), (12, false), (12, true), (30, true)] {
            let (queue_ms, used) = crowd(senders, 2, 20, reconnects);
            assert!(
                queue_ms < 1_300 && used > 0.9,
                "{senders} {reconnects}: {queue_ms} ms, {used}"
            );
        }
    }

    #[test]
    fn many_connections_fill_a_long_link() {
        let (_, used) = crowd(12, 10, 600, false);
        assert!(used > 0.7, "{used}");
        // Short transfers spend several round trips in slow start.
        let (_, used) = crowd(3, 2, 100, true);
        assert!(used > 0.8, "{used}");
    }
}
