//! Batches of points to ingest.

use std::collections::BTreeMap;

use aspen_core::InvalidRequest;

use super::journal::{APPEND_SEARCH_NS, PendingPoint};
use super::point::validate_time;
use super::series::SeriesId;
use super::{Point, Series};

/// The maximum number of points in a batch, which amounts to 16 MB.
pub const BATCH_POINTS_MAX: usize = 1_000_000;

/// A batch of points for any series, in any order. If a series has several points with the same
/// timestamp, the last one wins.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PointBatch {
    pub(crate) series: BTreeMap<Series, SeriesPoints>,
    len: usize,
}

/// The points of one series.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct SeriesPoints {
    /// They replace the points that have their timestamps.
    exact: Vec<Point>,
    /// They move to the next free timestamp.
    appended: Vec<Point>,
}

impl SeriesPoints {
    pub(crate) fn len(&self) -> usize {
        self.exact.len() + self.appended.len()
    }

    fn times(&self) -> impl Iterator<Item = i64> {
        self.exact.iter().chain(&self.appended).map(|point| point.at_ns)
    }

    pub(crate) fn last_ns(&self) -> i64 {
        self.times().max().unwrap_or_default()
    }

    /// Counts the points before a time.
    pub(crate) fn before(&self, at_ns: i64) -> u64 {
        self.times().filter(|time| *time < at_ns).count() as u64
    }

    /// Returns the points in the order in which they take effect.
    pub(crate) fn pending(&self, series: SeriesId) -> impl Iterator<Item = PendingPoint> {
        let of = move |is_appended| {
            move |point: &Point| PendingPoint { series, point: *point, is_appended }
        };
        self.exact.iter().map(of(false)).chain(self.appended.iter().map(of(true)))
    }

    pub(crate) fn add(&mut self, pending: &PendingPoint) {
        let list = if pending.is_appended { &mut self.appended } else { &mut self.exact };
        list.push(pending.point);
    }
}

impl PointBatch {
    /// Creates an empty batch.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a point.
    ///
    /// # Errors
    /// If the point is invalid ([`Point::validate`]), or the batch would exceed
    /// [`BATCH_POINTS_MAX`]. The batch is left unchanged.
    pub fn push(&mut self, series: &Series, point: Point) -> Result<(), InvalidRequest> {
        self.extend(series, &[point])
    }

    /// Adds points of a series.
    ///
    /// # Errors
    /// As [`PointBatch::push`]. On error, none of the points is added.
    pub fn extend(&mut self, series: &Series, points: &[Point]) -> Result<(), InvalidRequest> {
        self.add(series, points, |held| &mut held.exact)
    }

    /// Adds a point that replaces no other: if its timestamp is taken, it is stored at the next
    /// free nanosecond. Use it for events that are stamped with the current time. Ingesting such a
    /// point twice stores it twice.
    ///
    /// # Errors
    /// As [`PointBatch::push`].
    pub fn append(&mut self, series: &Series, point: Point) -> Result<(), InvalidRequest> {
        validate_time(point.at_ns.saturating_add(APPEND_SEARCH_NS))?;
        self.add(series, &[point], |held| &mut held.appended)
    }

    fn add(
        &mut self,
        series: &Series,
        points: &[Point],
        list: fn(&mut SeriesPoints) -> &mut Vec<Point>,
    ) -> Result<(), InvalidRequest> {
        points.iter().try_for_each(Point::validate)?;
        let len = self.len + points.len();
        InvalidRequest::check_limit("BATCH_POINTS_MAX", BATCH_POINTS_MAX, len)?;
        self.len = len;
        match self.series.get_mut(series) {
            Some(held) => list(held).extend_from_slice(points),
            None => list(self.series.entry(series.clone()).or_default()).extend_from_slice(points),
        }
        Ok(())
    }

    /// Returns the series that have points, with the exact ones in order and without repeats.
    pub(crate) fn into_sorted(self) -> impl Iterator<Item = (Series, SeriesPoints)> {
        let sorted = |(series, mut points): (Series, SeriesPoints)| {
            points.exact = in_order(points.exact);
            (series, points)
        };
        self.series.into_iter().filter(|(_, points)| points.len() > 0).map(sorted)
    }

    /// Returns the number of points.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns whether the batch is empty.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }
}

/// Points in the order of time, of those at the same time only the last.
fn in_order(mut points: Vec<Point>) -> Vec<Point> {
    if !points.is_sorted_by(|a, b| a.at_ns < b.at_ns) {
        points.sort_by_key(|point| point.at_ns);
        points.reverse();
        points.dedup_by_key(|point| point.at_ns);
        points.reverse();
    }
    points
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_points_at_one_time_the_last_counts() {
        let points = [(3, 1.0), (1, 2.0), (3, 3.0), (1, 4.0), (2, 5.0)];
        let points = points.map(|(at, value)| Point::new(at, value)).to_vec();
        let expected = [(1, 4.0), (2, 5.0), (3, 3.0)].map(|(at, value)| Point::new(at, value));
        assert_eq!(in_order(points), expected);
    }

    #[test]
    fn a_batch_takes_only_points_and_only_so_many() {
        let series = Series::new("m", [("a", "b")]).unwrap();
        let mut batch = PointBatch::new();
        assert!(batch.extend(&series, &[Point::new(0, 1.0), Point::new(1, f64::NAN)]).is_err());
        assert!(batch.is_empty());
        batch.extend(&series, &vec![Point::new(0, 1.0); BATCH_POINTS_MAX]).unwrap();
        let error = batch.push(&series, Point::new(0, 1.0)).unwrap_err();
        assert!(error.to_string().contains("BATCH_POINTS_MAX"), "{error}");
        assert_eq!(batch.len(), BATCH_POINTS_MAX);
    }
}
