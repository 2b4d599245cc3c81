//! The start times of a client's operations: one after the other, or at a given rate.
//!
//! Clients that wait for answers load a fast cluster more than a slow one. To compare what an
//! operation costs in two clusters, both must get the same number of operations per second.

use std::time::Duration;

use aspen_core::runtime::{self, Instant};

use crate::args::bench::BenchArgs;

/// The start times of one client's operations.
pub(super) struct Pace {
    /// The time between two starts; `None` without a rate.
    interval: Option<Duration>,
    due: Instant,
}

impl Pace {
    /// The pace of one client. With a rate, the clients take turns.
    pub(super) fn new(args: &BenchArgs, client: usize) -> Self {
        let one = args.rate.map(|rate| Duration::from_secs(1) / rate);
        let offset = one.map_or(Duration::ZERO, |one| one * client as u32);
        Self { interval: one.map(|one| one * args.clients), due: runtime::now() + offset }
    }

    /// Returns when the next operation is due.
    pub(super) fn due(&self) -> Instant {
        self.due
    }

    /// Returns when the next operation was due, and moves past it, if that was no later than `now`.
    pub(super) fn take_due(&mut self, now: Instant) -> Option<Instant> {
        let due = Some(self.due).filter(|due| *due <= now)?;
        self.due += self.interval?;
        Some(due)
    }

    /// Waits until the next operation may start, or until `end`. Returns when the operation was
    /// due: that was earlier if the last one took too long, so that a delay counts towards the
    /// latency.
    pub(super) async fn next(&mut self, end: Instant) -> Instant {
        let now = runtime::now();
        let Some(interval) = self.interval else { return now };
        let due = self.due;
        self.due += interval;
        if due <= now {
            return due;
        }
        runtime::sleep_until(due.min(end)).await;
        runtime::now()
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::args;
    use super::*;
    use crate::args::bench::Workload;

    #[tokio::test]
    async fn without_a_rate_an_operation_begins_at_once() {
        let mut pace = Pace::new(&args(Workload::Put), 1);
        let before = runtime::now();
        assert!(pace.next(before).await >= before);
    }

    #[tokio::test]
    async fn who_is_late_counts_from_when_the_operation_was_due() {
        let args = BenchArgs { rate: Some(1_000), ..args(Workload::Put) };
        let mut pace = Pace::new(&args, 1);
        let (first, interval) = (pace.due, Duration::from_millis(2));
        assert!(pace.next(first + interval).await >= first);
        // Two clients at a thousand a second: one of each every 2 ms.
        assert_eq!(pace.due, first + interval);
        pace.due = runtime::now() - Duration::from_secs(1);
        let late = pace.due;
        assert_eq!(pace.next(late + interval).await, late);
    }
}
