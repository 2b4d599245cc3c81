//! Batches of points to ingest.

use std::collections::BTreeMap;

use aspen_core::InvalidRequest;

use super::{Point, Series};

/// The maximum number of points in a batch, which amounts to 16 MB.
pub const BATCH_POINTS_MAX: usize = 1_000_000;

/// A batch of points for any series, in any order. If a series has several points with the same
/// timestamp, the last one wins.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PointBatch {
    pub(crate) series: BTreeMap<Series, Vec<Point>>,
    len: usize,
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
        points.iter().try_for_each(Point::validate)?;
        let len = self.len + points.len();
        InvalidRequest::check_limit("BATCH_POINTS_MAX", BATCH_POINTS_MAX, len)?;
        self.len = len;
        match self.series.get_mut(series) {
            Some(held) => held.extend_from_slice(points),
            None => drop(self.series.insert(series.clone(), points.to_vec())),
        }
        Ok(())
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
pub(crate) fn in_order(mut points: Vec<Point>) -> Vec<Point> {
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
