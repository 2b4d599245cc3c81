//! Histogram of durations, recorded by atomics alone.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// The upper bounds of the buckets, inclusive, in microseconds: from a read in memory to the
/// longest wait of a request. Longer durations are in one more bucket without a bound.
pub(crate) const BOUNDS_US: [u64; 18] = [
    50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 2_500_000, 5_000_000, 10_000_000, 30_000_000,
];

/// Counts durations. Recording takes no lock and allocates nothing.
#[derive(Debug, Default)]
pub struct DurationHistogram {
    buckets: [AtomicU64; BOUNDS_US.len() + 1],
    sum_us: AtomicU64,
}

impl DurationHistogram {
    /// Counts one duration.
    pub fn record(&self, duration: Duration) {
        self.record_many(duration, 1);
    }

    /// Counts the same duration `count` times, for requests that were answered together.
    pub fn record_many(&self, duration: Duration, count: u64) {
        if count == 0 {
            return;
        }
        let duration_us = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        let bucket = BOUNDS_US.partition_point(|bound| *bound < duration_us);
        if let Some(bucket) = self.buckets.get(bucket) {
            bucket.fetch_add(count, Relaxed);
        }
        self.sum_us.fetch_add(duration_us.saturating_mul(count), Relaxed);
    }

    /// Returns the counts so far. A duration that is recorded concurrently may be only partly
    /// included.
    pub fn snapshot(&self) -> DurationCounts {
        let bounds = BOUNDS_US.iter().map(|bound_us| *bound_us as f64 / 1e6);
        let counts = self.buckets.iter().map(|count| count.load(Relaxed));
        DurationCounts {
            buckets: bounds.chain([f64::INFINITY]).zip(counts).collect(),
            sum_seconds: self.sum_us.load(Relaxed) as f64 / 1e6,
        }
    }
}

/// The content of a [`DurationHistogram`] at one moment.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DurationCounts {
    /// The inclusive upper bound of each bucket in seconds, with its non-cumulative count. The
    /// bounds are ascending, and the last is infinite.
    pub buckets: Vec<(f64, u64)>,
    /// The sum of all durations, in seconds.
    pub sum_seconds: f64,
}

impl DurationCounts {
    /// How many durations were counted.
    pub fn count(&self) -> u64 {
        self.buckets.iter().map(|(_, count)| count).sum()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;

    fn bucket_of(duration: Duration) -> f64 {
        let histogram = DurationHistogram::default();
        histogram.record(duration);
        histogram.snapshot().buckets.iter().find(|(_, count)| *count == 1).unwrap().0
    }

    #[test]
    fn a_duration_is_in_the_first_bucket_that_reaches_it() {
        assert_eq!(bucket_of(Duration::ZERO), 0.000_05);
        assert_eq!(bucket_of(Duration::from_millis(1)), 0.001);
        assert_eq!(bucket_of(Duration::from_micros(1_001)), 0.002_5);
        assert_eq!(bucket_of(Duration::from_secs(30)), 30.0);
        assert_eq!(bucket_of(Duration::from_secs(31)), f64::INFINITY);
        assert_eq!(bucket_of(Duration::MAX), f64::INFINITY);
    }

    #[test]
    fn requests_that_were_answered_together_count_each() {
        let histogram = DurationHistogram::default();
        histogram.record_many(Duration::from_millis(250), 4);
        histogram.record_many(Duration::from_secs(9), 0);
        let counts = histogram.snapshot();
        assert_eq!((counts.count(), counts.sum_seconds), (4, 1.0));
    }
}
