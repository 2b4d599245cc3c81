//! A follower's lag, measured in time because entries vary in size.

use std::collections::VecDeque;
use std::time::Duration;

use aspen_core::runtime::Instant;

/// A follower whose apply lag is below this keeps up.
const LEVEL_LAG: Duration = Duration::from_millis(50);

/// How long a lag must last before it is reported, so that one slow entry slows no writer.
const SUSTAINED_FOR: Duration = Duration::from_millis(500);

const RATE_REPORT_INTERVAL: Duration = Duration::from_millis(100);

/// A follower that has lacked committed entries for this long was away, or has a slow link.
const AWAY_AFTER: Duration = Duration::from_secs(3);

/// Beyond this apply lag, a follower must catch up without its leader's help.
const ASSISTED_LAG_MAX: Duration = Duration::from_secs(10);

/// Commits that arrive within this time share a mark.
const MARK_INTERVAL: Duration = Duration::from_millis(10);
const MARKS_MAX: usize = 4_096;

#[derive(Debug, Default)]
pub(crate) struct Lag {
    /// Unapplied commits, oldest first.
    marks: VecDeque<Mark>,
    /// When the log last had every committed entry.
    complete_at: Option<Instant>,
    /// The end of committed entries that the log lacks, and since when that is known.
    missing: Option<(u64, Instant)>,
    /// Whether the follower has been level since it started, was away or fell far behind.
    has_caught_up: bool,
    /// When the next report is due, while the follower lags.
    report_at: Option<Instant>,
}

/// The entries before `end` have been ready to apply since `at`.
#[derive(Debug)]
struct Mark {
    end: u64,
    at: Instant,
    /// Whether the leader had committed nothing beyond them.
    is_latest: bool,
}

impl Lag {
    /// Records whether the log has everything that the leader has reported as committed.
    pub(crate) fn observe_log(&mut self, log_end: u64, commit_end: u64, now: Instant) {
        self.has_caught_up &= self.complete_at.is_some_and(|at| now < at + AWAY_AFTER);
        // On a slow link, appends report older commits than heartbeats do.
        self.missing.take_if(|(end, _)| log_end >= *end);
        if log_end < commit_end {
            self.missing.get_or_insert((commit_end, now));
        } else if self.missing.is_none() {
            self.complete_at = Some(now);
        }
    }

    /// Records that the entries before `end` are committed and in the log.
    pub(crate) fn commit(&mut self, end: u64, now: Instant) {
        let is_full = self.marks.len() >= MARKS_MAX;
        let is_latest = self.missing.is_none();
        match self.marks.back_mut() {
            Some(last) if is_full || end <= last.end || now < last.at + MARK_INTERVAL => {
                last.end = last.end.max(end);
                last.is_latest = is_latest;
            }
            _ => self.marks.push_back(Mark { end, at: now, is_latest }),
        }
    }

    /// Returns how long the oldest unapplied entry has been waiting.
    pub(crate) fn of_apply(&mut self, applied_end: u64, now: Instant) -> Duration {
        while let Some(mark) = self.marks.front() {
            let waited = now.saturating_duration_since(mark.at);
            if mark.end > applied_end {
                self.has_caught_up &= waited < ASSISTED_LAG_MAX;
                return waited;
            }
            self.has_caught_up |= waited < SUSTAINED_FOR && mark.is_latest;
            self.marks.pop_front();
        }
        Duration::ZERO
    }

    /// Returns how long the log has been known to lack committed entries.
    pub(crate) fn of_log(&self, now: Instant) -> Duration {
        self.missing.map_or(Duration::ZERO, |(_, since)| now.saturating_duration_since(since))
    }

    /// Returns the apply lag if it is time to ask the leader to slow down.
    pub(crate) fn take_report(&mut self, applied_end: u64, now: Instant) -> Option<Duration> {
        let lag = self.of_apply(applied_end, now);
        if lag < LEVEL_LAG || !self.has_caught_up {
            self.report_at = None;
            return None;
        }
        let due = self.report_at.get_or_insert(now + SUSTAINED_FOR);
        if now < *due {
            return None;
        }
        *due = now + RATE_REPORT_INTERVAL;
        Some(lag)
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    /// Commits an entry at each step of 100 ms. Returns the steps that have a report.
    fn reports(steps: impl Iterator<Item = u64>, state: impl Fn(u64) -> (bool, u64)) -> Vec<u64> {
        let (mut lag, start) = (Lag::default(), aspen_core::runtime::now());
        let has_report = |step: &u64| {
            let now = start + Duration::from_millis(100 * step);
            let (is_complete, applied_end) = state(*step);
            lag.observe_log(step + 1, step + if is_complete { 1 } else { 100 }, now);
            lag.commit(step + 1, now);
            lag.take_report(applied_end, now).is_some()
        };
        steps.filter(has_report).collect()
    }

    #[test]
    fn only_a_sustained_and_moderate_lag_is_reported() {
        assert!(reports(0..50, |step| (true, step / 5 * 5)).is_empty());
        assert_eq!(reports(0..200, |step| (true, step.min(10))), Vec::from_iter(16..110));
    }

    #[test]
    fn a_follower_that_was_away_or_has_a_slow_link_reports_nothing() {
        assert!(reports((0..10).chain(50..100), |step| (true, step.min(10))).is_empty());
        assert!(reports(0..100, |step| (step < 10, step.min(50))).is_empty());
    }
}
