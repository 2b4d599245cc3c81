//! Latencies of the requests that background work must not disturb.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::NodeId;

/// Each power of two is divided into `2.pow(FRACTION_BITS)` buckets.
const FRACTION_BITS: u32 = 3;

/// The latencies of each node that has responded.
pub type ClusterLatencies = BTreeMap<NodeId, ClientLatencies>;

/// The latencies of a node's clients since it started, without those of background work.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientLatencies {
    /// Whether the node has answered such a request in the last second.
    pub is_busy: bool,
    /// The latencies of reads, and those of writes.
    pub kinds: [FineHistogram; 2],
    /// The size of those writes, which background work must outrun.
    pub written_bytes: u64,
}

/// Counts durations to within an eighth. The buckets of the metrics are too wide to steer by.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FineHistogram(BTreeMap<u32, u64>);

impl FineHistogram {
    /// Counts a duration several times.
    pub fn record(&mut self, duration: Duration, count: u64) {
        let micros = u32::try_from(duration.as_micros()).unwrap_or(u32::MAX).max(1);
        let dropped_bits = micros.ilog2().saturating_sub(FRACTION_BITS);
        self.add(micros >> dropped_bits << dropped_bits, count);
    }

    fn add(&mut self, bucket: u32, count: u64) {
        if count > 0 {
            let total = self.0.entry(bucket).or_default();
            *total = total.saturating_add(count);
        }
    }

    /// Adds what a histogram has counted between two of its states.
    pub(super) fn add_between(&mut self, earlier: &Self, later: &Self) {
        for (bucket, count) in &later.0 {
            self.add(*bucket, count.saturating_sub(earlier.0.get(bucket).copied().unwrap_or(0)));
        }
    }

    pub(super) fn count(&self) -> u64 {
        self.count_from(0)
    }

    /// Counts the durations of at least so many microseconds.
    pub(super) fn count_from(&self, micros: u32) -> u64 {
        self.0.range(micros..).fold(0, |sum, (_, count)| sum.saturating_add(*count))
    }

    /// Returns a percentile in microseconds, or 0 if nothing was counted.
    pub(super) fn percentile(&self, percent: u64) -> u32 {
        let mut rank = self.count().saturating_mul(percent).div_ceil(100);
        let reached = self.0.iter().find(|(_, count)| {
            rank = rank.saturating_sub(**count);
            rank == 0
        });
        reached.map_or(0, |(bucket, _)| *bucket)
    }
}
