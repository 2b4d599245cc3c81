//! Report of a node's load and latencies, for tools that show or judge a cluster.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::duration_histogram::BOUNDS_US;
use crate::{DurationCounts, GroupId, NodeId};

/// The measurements of one node. Counts begin at 0 when it starts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeReport {
    /// The node.
    pub node: NodeId,
    /// How long it has run, in milliseconds.
    pub uptime_ms: u64,
    /// Its clock, in Unix milliseconds.
    pub time_ms: u64,
    /// A lower bound on how far its clock is ahead of the clock of the node that collected the
    /// reports, in milliseconds. Negative if it is behind.
    pub clock_offset_ms: i64,
    /// The latencies of the data requests that it has served, excluding watch polls.
    pub requests: LatencyCounts,
    /// The syncs of its log.
    pub syncs: LatencyCounts,
    /// The other nodes to which it has no connection.
    pub disconnected_peers: Vec<NodeId>,
    /// The other nodes that it reaches through a relay only.
    pub relayed_peers: Vec<NodeId>,
    /// The groups that it leads.
    pub groups: Vec<GroupLoad>,
}

/// The size and load of a group at its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupLoad {
    /// The group.
    pub group: GroupId,
    /// The size of its state on disk in bytes, or 0 if unknown.
    pub state_bytes: u64,
    /// The writes received per second, averaged over the last 10 to 20 s.
    pub writes_per_s: u64,
}

/// The counts of a [`DurationHistogram`](crate::DurationHistogram), in the form that is sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LatencyCounts([u64; BOUNDS_US.len() + 1]);

impl LatencyCounts {
    /// How many durations were counted.
    pub fn count(&self) -> u64 {
        self.0.iter().fold(0, |sum, count| sum.saturating_add(*count))
    }

    /// Returns the counts added since `earlier`, a previous state of the same histogram.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        Self(std::array::from_fn(|at| self.0[at].saturating_sub(earlier.0[at])))
    }

    /// Returns the upper bound of the bucket that contains a percentile, capped at 30 s, or `None`
    /// if no durations were counted.
    pub fn percentile(&self, percent: u8) -> Option<Duration> {
        let rank = self.count().saturating_mul(percent.min(100).into()).div_ceil(100).max(1);
        let mut seen = 0_u64;
        let bucket = self.0.iter().position(|count| {
            seen = seen.saturating_add(*count);
            seen >= rank
        })?;
        BOUNDS_US.get(bucket).or(BOUNDS_US.last()).map(|bound| Duration::from_micros(*bound))
    }
}

impl From<DurationCounts> for LatencyCounts {
    fn from(counts: DurationCounts) -> Self {
        Self(std::array::from_fn(|at| counts.buckets.get(at).map_or(0, |(_, count)| *count)))
    }
}

impl std::iter::Sum for LatencyCounts {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Self::default(), |sum, more| {
            Self(std::array::from_fn(|at| sum.0[at].saturating_add(more.0[at])))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::DurationHistogram;

    #[test]
    fn percentiles_are_of_what_was_counted_between_two_states() {
        let histogram = DurationHistogram::default();
        histogram.record_many(Duration::from_secs(60), 5);
        let earlier = LatencyCounts::from(histogram.snapshot());
        histogram.record_many(Duration::from_micros(900), 98);
        histogram.record_many(Duration::from_millis(20), 2);
        let recent = LatencyCounts::from(histogram.snapshot()).since(&earlier);
        assert_eq!(recent.percentile(98), Some(Duration::from_millis(1)));
        assert_eq!(recent.percentile(99), Some(Duration::from_millis(25)));
        assert_eq!(earlier.percentile(50), Some(Duration::from_secs(30)));
        assert_eq!(earlier.since(&earlier).percentile(50), None);
        assert_eq!([earlier, recent].into_iter().sum::<LatencyCounts>().count(), 105);
    }
}
