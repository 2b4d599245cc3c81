//! The burst allowance and queueing delay that the connections of an endpoint share.
//!
//! A connection sees a queue only a round trip after it has caused it, so many that start at once
//! would fill a deep buffer. One that starts behind a queue would take it for the path's length.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The bytes that all connections together may send beyond their recent rates: 0.4 s at 2 Mbit/s.
const POOL_BYTES: u64 = 96 * 1024;

/// One connection takes no more than this from the pool, so that a dead peer cannot empty it. While
/// this much is free, a burst is not limited.
const LOAN_BYTES_MAX: u64 = 64 * 1024;

/// The time per byte on the slowest supported link, of 2 Mbit/s.
const SLOWEST_BYTE_MICROS: u64 = 4;

/// The link's delay is the shortest one in the last one or two periods of this length.
pub(super) const DELAY_PERIOD: Duration = Duration::from_millis(500);

#[derive(Clone, Debug, Default)]
pub(super) struct SharedLink(Arc<Mutex<LinkLoad>>);

#[derive(Debug, Default)]
struct LinkLoad {
    lent: u64,
    in_flight: u64,
    period_began: Option<Instant>,
    /// The shortest delays of this period and the one before.
    delays: [Option<Duration>; 2],
    latest_delay: Duration,
}

impl SharedLink {
    /// Records a connection's queueing delay, and returns the delay that all have in common.
    pub(super) fn common_delay(&self, now: Instant, seen: Duration) -> Duration {
        let state = &mut *self.0.lock();
        let age = now.saturating_duration_since(*state.period_began.get_or_insert(now));
        if age >= DELAY_PERIOD {
            state.delays = [None, state.delays[0].filter(|_| age < DELAY_PERIOD * 3)];
            state.period_began = Some(now);
        }
        state.delays[0] = state.delays[0].into_iter().chain([seen]).min();
        state.latest_delay = seen;
        state.delays.into_iter().flatten().min().unwrap_or_default()
    }

    /// Returns the delay that a connection has just recorded, or zero.
    pub(super) fn latest_delay(&self, now: Instant) -> Duration {
        let state = self.0.lock();
        let is_recent = state.period_began.is_some_and(|began| now < began + DELAY_PERIOD * 2);
        if is_recent { state.latest_delay } else { Duration::ZERO }
    }

    /// Returns the longest queue that the endpoint's own packets could form.
    pub(super) fn own_delay_max(&self) -> Duration {
        Duration::from_micros(self.0.lock().in_flight * SLOWEST_BYTE_MICROS)
    }
}

/// One connection's use of the link, until it is dropped.
#[derive(Debug)]
pub(super) struct Share {
    pub(super) link: SharedLink,
    loan: u64,
    pub(super) in_flight: u64,
}

impl Share {
    pub(super) fn new(link: SharedLink) -> Self {
        Self { link, loan: 0, in_flight: 0 }
    }

    /// Returns how many bytes the connection may borrow, its current loan included.
    pub(super) fn available(&self) -> u64 {
        let free = POOL_BYTES.saturating_sub(self.link.0.lock().lent - self.loan);
        if free >= LOAN_BYTES_MAX { u64::MAX } else { free }
    }

    /// Borrows the bytes in flight that exceed the connection's `own` window.
    pub(super) fn update(&mut self, in_flight: u64, own: u64) {
        let loan = in_flight.saturating_sub(own).min(LOAN_BYTES_MAX);
        let state = &mut *self.link.0.lock();
        state.lent = state.lent - self.loan + loan;
        state.in_flight = state.in_flight - self.in_flight + in_flight;
        (self.loan, self.in_flight) = (loan, in_flight);
    }
}

impl Clone for Share {
    fn clone(&self) -> Self {
        Self::new(self.link.clone())
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.update(0, 0);
    }
}
