//! A leader's side of flow control: it spaces its entries, in proportion to their size.
//!
//! Writers then wait before their entries are committed, where they hold up no read and can still
//! be refused. Rates are in bytes per second.

use std::collections::BTreeMap;
use std::time::Duration;

use aspen_core::NodeId;
use aspen_core::runtime::{self, Instant};
use parking_lot::Mutex;

use crate::replica::Replica;

/// How long a follower's report counts.
const REPORT_LIFETIME: Duration = Duration::from_millis(500);

/// A follower that would slow writes by more than this factor counts as sick, and is ignored.
const SLOWDOWN_MAX: f64 = 3.0;

/// Writes are never throttled below this rate.
const THROTTLED_RATE_MIN: f64 = 32.0 * 1024.0;

/// The longest pause for a follower. A large entry often costs less per byte than earlier ones.
const FOLLOWER_PAUSE_MAX: Duration = Duration::from_millis(250);

/// The window over which the unthrottled rate is measured.
const RATE_WINDOW: Duration = Duration::from_millis(250);

/// The demand may have grown after this long, so followers are ignored until it is measured again.
const RATE_LIFETIME: Duration = Duration::from_secs(30);

/// How much work should wait for the leader's own `apply` while its storage is behind.
const OWN_BACKLOG: Duration = Duration::from_millis(100);

/// How much work a throttled entry holds.
const ENTRY_TIME: Duration = Duration::from_millis(20);

#[derive(Debug, Default)]
pub(crate) struct WriteThrottle(Mutex<Limits>);

#[derive(Debug, Default)]
struct Limits {
    /// The rate that each lagging voter has asked for, and when.
    reports: BTreeMap<NodeId, (f64, Instant)>,
    /// The rate of writes while no follower limits it, and when it was measured.
    unthrottled: Option<(f64, Instant)>,
    /// The start and the bytes of the next such measurement.
    window: Option<(Instant, f64)>,
    pause: Pause,
}

/// The limits on the next entry.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Pause {
    /// The slowest follower, and when it has room.
    pub(crate) follower: Option<(NodeId, Instant)>,
    /// When the leader's own storage has room.
    storage: Option<Instant>,
    /// `None` unless writes are throttled.
    pub(crate) entry_bytes: Option<usize>,
}

impl WriteThrottle {
    pub(crate) fn pause(&self) -> Pause {
        self.0.lock().pause
    }

    /// Waits until an entry may start beside `in_flight` others. Cancel-safe.
    pub(crate) async fn ready(&self, in_flight: usize) {
        let Pause { follower, storage, .. } = self.pause();
        // An estimate that is too low must not leave `apply` idle.
        let until = follower.map(|(_, until)| until).max(storage.filter(|_| in_flight > 1));
        if let Some(until) = until.filter(|until| runtime::now() < *until) {
            runtime::sleep_until(until).await;
        }
    }
}

/// Records the rate that a follower asks for. Learners slow nobody.
pub(crate) fn limit(replica: &Replica, follower: NodeId, bytes_per_s: u64) {
    let is_voter = replica.with_metrics(|metrics| {
        metrics.membership_config.voter_ids().any(|id| id == follower.get())
    });
    if is_voter && replica.is_leader() {
        replica.throttle.0.lock().reports.insert(follower, (bytes_per_s as f64, runtime::now()));
    }
}

/// Starts the pause that follows an entry.
pub(crate) fn charge(replica: &Replica, len_bytes: usize) {
    let (now, bytes, own) = (runtime::now(), len_bytes as f64, own_rate(replica));
    let mut limits = replica.throttle.0.lock();
    let slowest = limits.slowest_follower(now);
    if slowest.is_some() {
        // The first window after a limit would count the writes that had queued up.
        limits.window = Some((now + RATE_WINDOW, 0.0));
    } else {
        limits.measure(bytes, now);
    }
    let time_at = |rate: f64| Duration::from_secs_f64(bytes / rate);
    let rate = own.into_iter().chain(slowest.map(|(_, rate)| rate)).reduce(f64::min);
    limits.pause = Pause {
        follower: slowest.map(|(node, rate)| (node, now + time_at(rate).min(FOLLOWER_PAUSE_MAX))),
        storage: own.map(|rate| now + time_at(rate)),
        entry_bytes: rate.map(|rate| (rate * ENTRY_TIME.as_secs_f64()) as usize),
    };
}

fn own_rate(replica: &Replica) -> Option<f64> {
    let meter = &replica.apply_meter;
    let speed = meter.is_delayed().then(|| meter.speed())??;
    let backlog_bytes = replica.apply_backlog.len_bytes().max(1) as f64;
    let share = speed * OWN_BACKLOG.as_secs_f64() / backlog_bytes;
    Some((speed * share.clamp(0.5, 2.0)).max(THROTTLED_RATE_MIN))
}

impl Limits {
    fn slowest_follower(&mut self, now: Instant) -> Option<(NodeId, f64)> {
        self.reports.retain(|_, (_, at)| now < *at + REPORT_LIFETIME);
        let (unthrottled, _) = self.unthrottled.filter(|(_, at)| now < *at + RATE_LIFETIME)?;
        let floor = (unthrottled / SLOWDOWN_MAX).max(THROTTLED_RATE_MIN);
        let rates = self.reports.iter().map(|(node, (rate, _))| (*node, *rate));
        rates.filter(|(_, rate)| *rate >= floor).min_by(|one, other| one.1.total_cmp(&other.1))
    }

    fn measure(&mut self, bytes: f64, now: Instant) {
        let (start, total) = *self.window.get_or_insert((now, 0.0));
        let Some(elapsed) = now.checked_duration_since(start) else { return };
        if elapsed < RATE_WINDOW {
            self.window = Some((start, total + bytes));
            return;
        }
        // One quiet window must not make a sick follower look fast enough.
        let earlier = self.unthrottled.map_or(0.0, |(rate, _)| rate * 0.75);
        self.unthrottled = Some(((total / elapsed.as_secs_f64()).max(earlier), now));
        self.window = Some((now, bytes));
    }
}
