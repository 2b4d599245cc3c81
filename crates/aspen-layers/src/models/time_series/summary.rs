//! Summaries of consecutive points.

use serde::{Deserialize, Serialize};

use super::Point;

/// Count, sum, extremes and ends of one series' points in a time range. Never of no points.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Summary {
    pub(crate) count: u64,
    pub(crate) sum: f64,
    pub(crate) min: f64,
    pub(crate) max: f64,
    pub(crate) first: (i64, f64),
    pub(crate) last: (i64, f64),
    /// By how much a counter has increased from the first point to the last.
    pub(crate) increase: f64,
}

impl Summary {
    fn of(point: Point) -> Self {
        let Point { at_ns, value } = point;
        let end = (at_ns, value);
        Self { count: 1, sum: value, min: value, max: value, first: end, last: end, increase: 0.0 }
    }

    /// Adds the summary of later points.
    pub(crate) fn append(&mut self, later: &Self) {
        self.increase += increase(self.last.1, later.first.1) + later.increase;
        self.count = self.count.saturating_add(later.count);
        self.sum += later.sum;
        self.min = self.min.min(later.min);
        self.max = self.max.max(later.max);
        self.last = later.last;
    }

    /// Returns the summary of points in order.
    pub(crate) fn of_all(points: &[Point]) -> Option<Self> {
        let mut summary = Self::of(*points.first()?);
        points[1..].iter().for_each(|point| summary.append(&Self::of(*point)));
        Some(summary)
    }
}

/// By how much a counter increases; one that decreases was reset and counts from zero.
pub(crate) fn increase(before: f64, after: f64) -> f64 {
    if after < before { after } else { after - before }
}

/// Adds the summary of points that are later than all before.
pub(crate) fn append(summary: &mut Option<Summary>, later: &Summary) {
    match summary {
        Some(summary) => summary.append(later),
        None => *summary = Some(*later),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(points: &[(i64, f64)]) -> Option<Summary> {
        let points: Vec<_> = points.iter().map(|(at, value)| Point::new(*at, *value)).collect();
        Summary::of_all(&points)
    }

    #[test]
    fn a_summary_of_parts_is_that_of_the_whole() {
        let points = [(1, 5.0), (2, 7.0), (4, 1.0), (8, 2.0), (9, -3.0)];
        for cut in 0..=points.len() {
            let mut parts = of(&points[..cut]);
            if let Some(rest) = of(&points[cut..]) {
                append(&mut parts, &rest);
            }
            assert_eq!(parts, of(&points), "cut at {cut}");
        }
    }

    #[test]
    fn a_counter_that_falls_was_reset() {
        let second = 1_000_000_000;
        let counter = of(&[(0, 10.0), (second, 30.0), (2 * second, 5.0), (4 * second, 9.0)]);
        assert_eq!(counter.map(|counter| counter.increase), Some(20.0 + 5.0 + 4.0));
    }
}
