//! Detection of suspends, by comparing a clock that counts them with one that does not.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};

use crate::boot_instant::Suspends;

#[cfg(any(target_os = "linux", target_os = "android"))]
const COUNTS_SUSPENDS: ClockId = ClockId::Boottime;
/// On macOS this clock counts suspends, and the one behind `Instant` does not.
#[cfg(not(any(target_os = "linux", target_os = "android")))]
const COUNTS_SUSPENDS: ClockId = ClockId::Monotonic;

/// A smaller difference between the clocks is noise.
const SUSPEND_MIN: Duration = Duration::from_millis(1);

static ORIGIN: LazyLock<(Instant, Duration)> = LazyLock::new(|| (Instant::now(), since_boot()));
static TOTAL_US: AtomicU64 = AtomicU64::new(0);
/// The time from the origin until the last suspend was noticed.
static NOTICED_US: AtomicU64 = AtomicU64::new(0);

fn since_boot() -> Duration {
    Duration::try_from(clock_gettime(COUNTS_SUSPENDS)).unwrap_or_default()
}

pub(crate) fn suspends() -> Suspends {
    #[cfg(feature = "replay")]
    if let Some(suspends) = super::replay::suspends() {
        return suspends;
    }
    let (origin, boot_origin) = *ORIGIN;
    // In this order, a delay between the two readings never looks like a suspend.
    let passed = since_boot().saturating_sub(boot_origin);
    let awake = origin.elapsed();
    let load = |micros: &AtomicU64| Duration::from_micros(micros.load(SeqCst));
    if passed > awake + load(&TOTAL_US) + SUSPEND_MIN {
        NOTICED_US.fetch_max(awake.as_micros() as u64, SeqCst);
        TOTAL_US.fetch_max(passed.saturating_sub(awake).as_micros() as u64, SeqCst);
    }
    let total = load(&TOTAL_US);
    Suspends { total, noticed: (!total.is_zero()).then(|| (origin + load(&NOTICED_US)).into()) }
}
