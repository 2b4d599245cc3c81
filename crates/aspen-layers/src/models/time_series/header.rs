//! The header of a collection, and the records of its groups of series.

use aspen_core::{Value, codec};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::head::{Floors, NO_FLOOR};
use super::point::floor;
use super::rollup::corrupt;
use super::{TIMESTAMP_NS_MAX, TimeSeriesError};

/// Aggregates reach this far beyond the retention, so that a query for exactly that period works.
pub(crate) const GRACE_NS: i64 = 60 * 1_000_000_000;

/// What readers and writers need to know about a collection. It rarely changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CollectionHeader {
    /// The retention of each level. It is empty for a collection of 0.1 until its retention is set
    /// or run.
    pub(crate) kept_ns: Vec<Option<i64>>,
    /// The floors of the last complete sweep.
    pub(crate) swept: Floors,
    /// The last point of any series that has expired completely.
    pub(crate) vanished_ns: Option<i64>,
}

impl CollectionHeader {
    /// Returns the floors at a time, rounded down to multiples of `step`.
    pub(crate) fn floors(&self, now_ns: i64, step: i64) -> Floors {
        let of = |kept: &Option<i64>| match kept.map(|kept| now_ns.saturating_sub(kept)) {
            Some(oldest) if oldest > NO_FLOOR => floor(oldest.min(TIMESTAMP_NS_MAX), step),
            _ => NO_FLOOR,
        };
        Floors(self.kept_ns.iter().map(of).collect())
    }

    pub(crate) fn is_sweep_due(&self, now_ns: i64, bucket: i64) -> bool {
        let floors = self.floors(now_ns - GRACE_NS, bucket);
        (0..floors.0.len()).any(|level| floors.at(level) > self.swept.at(level))
    }
}

/// The series of one metric that share a journal. A write checks only this record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SeriesGroup {
    /// A random number that changes with the members. A cached id is valid while this is the same.
    pub(crate) token: u64,
    /// No member has a point at or after this time, so queries skip groups that have ended.
    pub(crate) until_ns: i64,
    /// The highest floor of any member's points.
    pub(crate) floor_ns: i64,
}

impl Default for SeriesGroup {
    fn default() -> Self {
        Self { token: 0, until_ns: NO_FLOOR, floor_ns: NO_FLOOR }
    }
}

/// Decodes a record of the registry, if it exists.
pub(crate) fn decode_record<T: DeserializeOwned>(
    value: Option<&Value>,
) -> Result<Option<T>, TimeSeriesError> {
    let decoded = value.map(|value| codec::decode(value.as_bytes()));
    decoded.transpose().map_err(|error| corrupt("the registry", error))
}
