//! The plan of a query: which parts of its time are read from which roll-up, or from points.

use std::ops::Range;

use crate::time_series::head::Floors;
use crate::time_series::point::{ceiling, floor};

/// A part of a query's time that is read from one roll-up, or from points. Never empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TimeSegment {
    pub(crate) times: Range<i64>,
    /// The width of the roll-up; `None` for points.
    pub(crate) rollup: Option<i64>,
}

/// A roll-up that a query can use.
#[derive(Clone, Copy)]
pub(crate) struct UsableRollup {
    pub(crate) level: usize,
    pub(crate) width: i64,
}

/// Splits a time range in order: as much as possible is read from the widest roll-up, the rest at
/// both ends from narrower ones, and finally from points, which may have expired.
pub(crate) fn plan(
    times: Range<i64>,
    rollups: &[UsableRollup],
    floors: &Floors,
) -> Vec<TimeSegment> {
    let Some((widest, narrower)) = rollups.split_last() else {
        return Vec::from_iter((!times.is_empty()).then_some(TimeSegment { times, rollup: None }));
    };
    let start = ceiling(times.start.max(floors.at(widest.level)), widest.width);
    let end = floor(times.end, widest.width);
    if start >= end {
        return plan(times, narrower, floors);
    }
    let mut segments = plan(times.start..start, narrower, floors);
    segments.push(TimeSegment { times: start..end, rollup: Some(widest.width) });
    segments.extend(plan(end..times.end, narrower, floors));
    segments
}

#[cfg(test)]
mod tests {
    use super::*;

    fn segments(times: Range<i64>, floors: &[i64]) -> Vec<(i64, i64, i64)> {
        let rollups = [(1, 10), (2, 100)].map(|(level, width)| UsableRollup { level, width });
        let segments = plan(times, &rollups, &Floors(floors.to_vec())).into_iter();
        segments.map(|it| (it.times.start, it.times.end, it.rollup.unwrap_or(1))).collect()
    }

    #[test]
    fn the_widest_that_fits_is_read_and_the_ends_from_narrower_ones() {
        let all = [(85, 90, 1), (90, 100, 10), (100, 300, 100), (300, 330, 10), (330, 333, 1)];
        assert_eq!(segments(85..333, &[]), all);
        assert_eq!(segments(5..14, &[]), [(5, 14, 1)]);
        assert_eq!(segments(5..5, &[]), []);
    }

    #[test]
    fn what_has_expired_is_left_to_the_points() {
        let expected = [(85, 200, 1), (200, 300, 100), (300, 330, 10), (330, 333, 1)];
        assert_eq!(segments(85..333, &[300, 300, 200]), expected);
    }
}
