//! The journal: recent points, which are written without a read and folded into blocks later.
//!
//! A record has the points of one write to one group. Records sort by their latest point, so a
//! reader skips those that end too early. Their versionstamps give the order of the writes.

use std::collections::{BTreeMap, BTreeSet};

use aspen_core::{Key, Value, codec};

use super::blocks::{SeriesSource, StoredSeries};
use super::keys::{JournalStamp, journal_place};
use super::layer::encoded;
use super::rollup::corrupt;
use super::series::{GROUP_SERIES, SeriesGroupId, SeriesId};
use super::{Point, TimeSeriesError};

/// How far an appended point can move to find a free timestamp.
pub(crate) const APPEND_SEARCH_NS: i64 = 1_000_000_000;

/// Stored points are read together for appended points that are closer than this.
const APPEND_SPAN_NS: i64 = 60 * APPEND_SEARCH_NS;

/// The bit beside a series' place in its group that marks an appended point.
const APPENDED: u8 = 0x80;

/// A point that is not in its series' blocks yet.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct PendingPoint {
    pub(crate) series: SeriesId,
    pub(crate) point: Point,
    pub(crate) is_appended: bool,
}

/// The pending points of each series, in the order of their writes.
pub(crate) type PendingPoints = BTreeMap<SeriesId, Vec<PendingPoint>>;

pub(crate) struct JournalRecord {
    pub(crate) key: Key,
    pub(crate) stamp: JournalStamp,
    /// No point is later.
    pub(crate) last_ns: i64,
    pub(crate) points: Vec<PendingPoint>,
}

impl JournalRecord {
    pub(crate) fn encode(points: &[PendingPoint], last_ns: i64) -> Result<Value, TimeSeriesError> {
        let mut before = last_ns;
        let entry = |PendingPoint { series, point, is_appended }: &PendingPoint| {
            let step = point.at_ns.wrapping_sub(std::mem::replace(&mut before, point.at_ns));
            let place = (series.0 % GROUP_SERIES) as u8;
            (place | if *is_appended { APPENDED } else { 0 }, step, point.value)
        };
        encoded(&points.iter().map(entry).collect::<Vec<_>>())
    }

    pub(crate) fn decode(
        group: SeriesGroupId,
        (key, value): (Key, Value),
    ) -> Result<Self, TimeSeriesError> {
        let damaged = |why: &dyn std::fmt::Display| corrupt("the journal", why);
        let (last_ns, stamp) = journal_place(&key).ok_or_else(|| damaged(&"truncated key"))?;
        let entries: Vec<(u8, i64, f64)> =
            codec::decode(value.as_bytes()).map_err(|error| damaged(&error))?;
        let mut at_ns = last_ns;
        let pending = |(place, step, value): (u8, i64, f64)| {
            at_ns = at_ns.wrapping_add(step);
            let series = SeriesId(group.first().0 + u64::from(place) % GROUP_SERIES);
            let point = Point::new(at_ns, value);
            point.validate().map_err(|error| damaged(&error))?;
            Ok(PendingPoint { series, point, is_appended: place & APPENDED != 0 })
        };
        let points = entries.into_iter().map(pending).collect::<Result<_, TimeSeriesError>>()?;
        Ok(Self { key, stamp, last_ns, points })
    }
}

/// Returns the points of records for the series that `is_wanted` accepts.
pub(crate) fn by_series(
    mut records: Vec<JournalRecord>,
    is_wanted: impl Fn(SeriesId) -> bool,
) -> PendingPoints {
    records.sort_by_key(|record| record.stamp);
    let mut all = PendingPoints::new();
    for pending in records.into_iter().flat_map(|record| record.points) {
        if is_wanted(pending.series) {
            all.entry(pending.series).or_default().push(pending);
        }
    }
    all
}

impl<S: SeriesSource> StoredSeries<'_, S> {
    /// Replays pending points, and returns them in order with their final times. They replace the
    /// stored points that have those times.
    pub(crate) async fn replay(
        &self,
        pending: &[PendingPoint],
    ) -> Result<Vec<Point>, TimeSeriesError> {
        let taken = self.taken_times(pending).await?;
        if taken.is_empty() && pending.is_sorted_by(|a, b| a.point.at_ns < b.point.at_ns) {
            return Ok(pending.iter().map(|pending| pending.point).collect());
        }
        let (mut values, mut moved_to) = (BTreeMap::new(), BTreeMap::new());
        for PendingPoint { point, is_appended, .. } in pending {
            let mut at_ns = point.at_ns;
            if *is_appended {
                let free = moved_to.entry(at_ns).or_insert(at_ns);
                while taken.contains(free) || values.contains_key(free) {
                    *free += 1;
                }
                at_ns = *free;
            }
            values.insert(at_ns, point.value);
        }
        Ok(values.into_iter().map(|(at_ns, value)| Point::new(at_ns, value)).collect())
    }

    /// Returns the times of the stored points that appended ones could run into.
    async fn taken_times(
        &self,
        pending: &[PendingPoint],
    ) -> Result<BTreeSet<i64>, TimeSeriesError> {
        let appended = pending.iter().filter(|pending| pending.is_appended);
        let mut times: Vec<i64> = appended.map(|pending| pending.point.at_ns).collect();
        times.retain(|at_ns| *at_ns < self.head.span().end);
        times.sort_unstable();
        let mut taken = BTreeSet::new();
        for near in times.chunk_by(|a, b| b.saturating_sub(*a) < APPEND_SPAN_NS) {
            let times = near[0]..near[near.len() - 1] + APPEND_SEARCH_NS;
            self.for_each_block(times, |points| {
                taken.extend(points.iter().map(|point| point.at_ns));
                Ok(true)
            })
            .await?;
        }
        Ok(taken)
    }
}
