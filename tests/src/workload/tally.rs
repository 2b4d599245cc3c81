//! Counts of attempts and of their outcomes.

use std::sync::atomic::{AtomicU64, Ordering};

use super::write_outcome::WriteOutcome;
use crate::check::{Violation, count};

/// Counts attempts. An attempt counts as possible from before it is sent, so that it stays counted
/// as possible when its client is stopped before the answer.
#[derive(Debug, Default)]
pub(super) struct Tally {
    begun: AtomicU64,
    applied: AtomicU64,
    not_applied: AtomicU64,
}

impl Tally {
    /// Notes an attempt before it is sent.
    pub(super) fn begin(&self) {
        self.begun.fetch_add(1, Ordering::SeqCst);
    }

    /// Records the outcome of an attempt.
    pub(super) fn complete(&self, outcome: WriteOutcome) {
        match outcome {
            WriteOutcome::Applied(_) => drop(self.applied.fetch_add(1, Ordering::SeqCst)),
            WriteOutcome::NotApplied => drop(self.not_applied.fetch_add(1, Ordering::SeqCst)),
            WriteOutcome::Unknown => {}
        }
    }

    /// How many attempts are known to have happened.
    pub(super) fn applied(&self) -> u64 {
        self.applied.load(Ordering::SeqCst)
    }

    /// How many attempts may have happened, including those that are known to have.
    pub(super) fn possible(&self) -> u64 {
        self.begun.load(Ordering::SeqCst) - self.not_applied.load(Ordering::SeqCst)
    }

    /// Checks how often it happened, given how many were acknowledged before that was read.
    pub(super) fn check(&self, what: &str, sure: u64, found: u64) -> Result<(), Violation> {
        count("exactly once", "counters", 1);
        let possible = self.possible();
        if (sure..=possible).contains(&found) {
            return Ok(());
        }
        let detail = format!(
            "{what}: happened {found} times; {sure} were acknowledged, {possible} were possible"
        );
        Err(Violation::new("every acknowledged change happens once, others at most once", detail))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_attempts_widen_the_bounds_and_failed_ones_do_not() {
        let tally = Tally::default();
        for outcome in [
            WriteOutcome::Applied(aspen_core::Revision::ZERO),
            WriteOutcome::NotApplied,
            WriteOutcome::Unknown,
        ] {
            tally.begin();
            tally.complete(outcome);
        }
        assert_eq!((tally.applied(), tally.possible()), (1, 2));
        let allowed = |found| tally.check("it", tally.applied(), found).is_ok();
        assert_eq!([0, 1, 2, 3].map(allowed), [false, true, true, false]);
    }
}
