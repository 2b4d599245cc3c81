//! A monotonic clock that keeps counting while the machine is suspended.

use std::ops::Add;
use std::time::Duration;

use super::{Instant, backend};

/// Timers stop during a suspend, so a longer wait would end that much too late.
const WAIT_STEP: Duration = Duration::from_millis(250);

/// The suspends of the machine since this process first asked.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Suspends {
    pub(super) total: Duration,
    /// When the last one was noticed.
    pub(super) noticed: Option<Instant>,
}

/// An instant on a clock that counts suspends, like Linux's `CLOCK_BOOTTIME`.
///
/// Use it for a period that other machines measure too, such as a lease. [`super::now`] stands
/// still during a suspend, while their clocks continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BootInstant(Instant);

impl BootInstant {
    /// Returns the current instant.
    pub fn now() -> Self {
        let suspended = backend::suspends().total;
        Self(super::now() + suspended)
    }

    /// Returns the time since this instant.
    pub fn elapsed(self) -> Duration {
        Self::now().saturating_duration_since(self)
    }

    /// Returns the time from `earlier` to this instant, or zero if `earlier` is later.
    pub fn saturating_duration_since(self, earlier: Self) -> Duration {
        self.0.saturating_duration_since(earlier.0)
    }

    /// Waits until this instant. After a suspend, it returns up to a quarter of a second late.
    pub async fn reached(self) {
        loop {
            let left = self.saturating_duration_since(Self::now());
            if left.is_zero() {
                return;
            }
            super::sleep(left.min(WAIT_STEP)).await;
        }
    }
}

impl Add<Duration> for BootInstant {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0 + duration)
    }
}

/// Returns whether the last `period` on [`super::now`] may hide a suspend.
pub fn was_suspended_within(period: Duration) -> bool {
    backend::suspends().noticed.is_some_and(|noticed| super::elapsed(noticed) <= period)
}
