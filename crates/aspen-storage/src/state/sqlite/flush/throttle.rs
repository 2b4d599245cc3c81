//! Write throttling: slows applies to the rate that the flush thread can absorb.
//!
//! While one memtable is flushed, the next one fills on a schedule that follows the duration of
//! recent flushes. Writers below that rate never wait. Faster ones wait a little for each entry,
//! instead of once for the rest of the flush.

use std::time::Duration;

use aspen_core::runtime::{self, Instant};

use crate::state::sqlite::core::{FlushProgress, StateCore};
use crate::state::{StateError, WriteDelays};

/// The schedule, as points of a memtable's fill and the time from which it is allowed, in expected
/// flush durations. The last segments are a reserve for a flush that is slower than expected.
const SCHEDULE: [(f64, f64); 4] = [(0.15, 0.0), (0.7, 1.0), (0.85, 1.75), (1.0, 4.0)];

/// The fill from which a throttled memtable is flushed as soon as the flush thread can take it.
const FILL_MIN: f64 = 0.5;

/// How many memtables are held while flushes fail. A start on a full disk must be able to replay
/// the two that a crash has lost, with the entries that overfilled them.
const REPLAY_FILL: f64 = 2.5;

/// Limits what one stall of the disk adds to the expected duration.
const FLUSH_TIME_MAX: Duration = Duration::from_secs(20);

/// The time for one memtable when a reader holds the write-ahead log at three quarters of its
/// limit.
const HELD_WAL_PERIOD: Duration = Duration::from_secs(10);

/// For this long after a delay, the flush thread does not yield the CPU to requests.
const URGENT_FOR: Duration = Duration::from_secs(60);

/// How often a waiting writer records its delay and looks at the limits again.
const WAIT_STEP: Duration = Duration::from_millis(100);

/// What the flush thread is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Activity {
    Flush,
    Checkpoint,
    Compaction,
}

pub(crate) struct Throttle {
    pub(super) activity: Activity,
    /// The write-ahead log as a share of its limit, while a reader keeps it from restarting.
    pub(super) held_wal: f64,
    /// The sum of the fills that were flushed since the last checkpoint.
    pub(super) flushed_memtables: f64,
    pub(crate) delays: WriteDelays,
    frozen_at: Instant,
    frozen_fill: f64,
    /// The average time from a freeze to the end of its flush, maintenance included.
    flush_time: Duration,
    delayed_at: Option<Instant>,
}

impl Throttle {
    pub(crate) fn new() -> Self {
        Self {
            activity: Activity::Flush,
            held_wal: 0.0,
            flushed_memtables: 0.0,
            delays: WriteDelays::default(),
            frozen_at: runtime::now(),
            frozen_fill: 0.0,
            flush_time: Duration::from_secs(1),
            delayed_at: None,
        }
    }

    pub(crate) fn note_frozen(&mut self, fill: f64, now: Instant) {
        (self.frozen_at, self.frozen_fill) = (now, fill);
    }

    /// Starts the schedule for a queued layer's flush where the active layer already is.
    pub(super) fn note_dequeued(&mut self, fill: f64, active_fill: f64, now: Instant) {
        let ahead =
            scheduled(active_fill, self.flush_time).clamp(0.0, FLUSH_TIME_MAX.as_secs_f64());
        self.note_frozen(fill, now.checked_sub(Duration::from_secs_f64(ahead)).unwrap_or(now));
    }

    pub(super) fn note_checkpoint(&mut self) {
        (self.activity, self.flushed_memtables) = (Activity::Checkpoint, 0.0);
    }

    pub(super) fn note_flushed(&mut self, now: Instant) {
        self.flushed_memtables += self.frozen_fill;
        let took = now.duration_since(self.frozen_at).min(FLUSH_TIME_MAX);
        // A small layer that was quick says nothing about a full one.
        if self.frozen_fill >= FILL_MIN || took > self.flush_time {
            self.flush_time = (self.flush_time + took) / 2;
        }
    }

    /// Returns whether the active layer should be frozen. The flush thread must not be idle while
    /// a throttled layer fills up.
    pub(crate) fn is_due(&self, fill: f64) -> bool {
        fill >= 1.0 || (fill >= FILL_MIN && self.delayed_at > Some(self.frozen_at))
    }

    pub(super) fn layer_age(&self) -> Duration {
        runtime::now().duration_since(self.frozen_at)
    }

    pub(super) fn is_urgent(&self) -> bool {
        self.delayed_at.is_some_and(|at| runtime::now().duration_since(at) < URGENT_FOR)
    }

    /// Returns how long a writer should wait before it asks again, and for what.
    fn delay(&self, fill: f64, is_flushing: bool, now: Instant) -> Option<(Duration, Activity)> {
        let for_flush = if is_flushing { scheduled(fill, self.flush_time) } else { 0.0 };
        let for_wal = scheduled_for_wal(fill, self.held_wal);
        let early = for_flush.max(for_wal) - now.duration_since(self.frozen_at).as_secs_f64();
        let cause = if for_wal > for_flush { Activity::Checkpoint } else { self.activity };
        // Timers are no finer than a millisecond.
        (early >= 0.001).then(|| (Duration::from_secs_f64(early.min(1.0)).min(WAIT_STEP), cause))
    }

    pub(crate) fn note_delay(&mut self, cause: Activity, began: Instant, now: Instant) {
        let total = match cause {
            Activity::Flush => &mut self.delays.flush,
            Activity::Checkpoint => &mut self.delays.checkpoint,
            Activity::Compaction => &mut self.delays.compaction,
        };
        *total += now.duration_since(began);
        self.delayed_at = Some(now);
    }
}

/// Returns the seconds after a freeze from which the next layer may grow beyond `fill`.
fn scheduled(fill: f64, flush_time: Duration) -> f64 {
    let mut segments = SCHEDULE.into_iter().zip(SCHEDULE.into_iter().skip(1));
    segments.find(|(_, end)| fill < end.0).map_or(f64::INFINITY, |(start, end)| {
        let share = (fill - start.0) / (end.0 - start.0);
        (start.1 + share * (end.1 - start.1)) * flush_time.as_secs_f64()
    })
}

/// The same for a write-ahead log that cannot restart. Writes slow down from half of its limit on.
fn scheduled_for_wal(fill: f64, used: f64) -> f64 {
    if used >= 1.0 {
        return f64::INFINITY;
    }
    fill * HELD_WAL_PERIOD.as_secs_f64() * (used - 0.5).max(0.0) / (1.0 - used)
}

/// Waits until more entries may be applied.
pub(crate) async fn admit(core: &StateCore) -> Result<(), StateError> {
    let mut progress = core.progress.subscribe();
    loop {
        let FlushProgress { closed, failing, .. } = *progress.borrow_and_update();
        if closed {
            return Err(core.why_stopped());
        }
        let (fill, is_flushing) = {
            let memtable = core.memtable.read();
            // A queued layer is the first part of the same memtable.
            let queued = memtable.queued.as_ref().map_or(0.0, |queued| core.fill(&queued.layer));
            let fill = core.fill(&memtable.active) + queued;
            let frozen = memtable.frozen.as_ref().map_or(0.0, |frozen| core.fill(&frozen.layer));
            (if failing { (fill + frozen) / REPLAY_FILL } else { fill }, memtable.frozen.is_some())
        };
        let began = runtime::now();
        let delay = core.throttle.lock().delay(fill, is_flushing, began);
        let Some((delay, cause)) = delay else { return Ok(()) };
        let _ = runtime::timeout(delay, progress.changed()).await;
        core.throttle.lock().note_delay(cause, began, runtime::now());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates a writer that adds a hundredth of a layer after each `pause`, beside flushes of
    /// the given seconds. Returns its longest wait and the flush thread's idle time.
    fn simulate(flushes: &[u64], pause: Duration) -> (Duration, Duration) {
        let (mut throttle, mut now) = (Throttle::new(), runtime::now());
        let (mut longest, mut idle, mut fill) = (Duration::ZERO, Duration::ZERO, 1.0);
        for seconds in flushes {
            throttle.note_frozen(std::mem::take(&mut fill), now);
            let end = now + Duration::from_secs(*seconds);
            while now < end || !throttle.is_due(fill) {
                let asked = now;
                while let Some((delay, cause)) = throttle.delay(fill, now < end, now) {
                    throttle.note_delay(cause, now, now + delay);
                    now += delay;
                }
                longest = longest.max(now - asked);
                (fill, now) = (fill + 0.01, now + pause);
            }
            assert!(fill < 1.02, "{fill}");
            throttle.note_flushed(end);
            idle += now - end;
        }
        (longest, idle)
    }

    #[test]
    fn a_fast_writer_waits_in_small_steps_although_flushes_vary() {
        let (longest, idle) = simulate(&[3, 4, 4, 9, 4, 2, 5, 4], Duration::from_millis(1));
        assert!(longest > Duration::ZERO && longest < Duration::from_millis(600), "{longest:?}");
        assert!(idle < Duration::from_secs(1), "{idle:?}");
    }

    #[test]
    fn a_writer_that_flushes_keep_up_with_never_waits() {
        assert_eq!(simulate(&[1; 5], Duration::from_millis(20)).0, Duration::ZERO);
    }

    #[test]
    fn a_writer_does_not_wait_again_for_what_it_added_behind_a_queued_layer() {
        let (mut throttle, now) = (Throttle::new(), runtime::now() + FLUSH_TIME_MAX);
        throttle.note_dequeued(0.3, 0.4, now);
        assert_eq!(throttle.delay(0.4, true, now), None);
        assert!(throttle.delay(0.5, true, now).is_some());
    }

    #[test]
    fn a_stalled_flush_stops_writers_at_a_full_layer() {
        assert!(simulate(&[60], Duration::from_millis(1)).0 > Duration::from_secs(50));
    }
}
