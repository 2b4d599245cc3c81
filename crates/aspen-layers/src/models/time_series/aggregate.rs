//! Aggregates of the points in a window.

use aspen_core::InvalidRequest;

use super::sketch::Sketch;
use super::summary::Summary;

/// A value that is computed from the points of a window.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Aggregate {
    /// The number of points.
    Count,
    /// Their sum.
    Sum,
    /// Their mean.
    Average,
    /// The smallest.
    Min,
    /// The largest.
    Max,
    /// The earliest.
    First,
    /// The latest.
    Last,
    /// The [increase](Aggregate::Increase) per second, over the part of the window that lies
    /// between the series' first and last point. For several series, it is the sum of their rates.
    Rate,
    /// By how much a counter has risen. It rises evenly between two points, also if they lie in
    /// different windows or outside the query's range. A decrease is a reset to zero.
    Increase,
    /// A percentile, from 0 to 100: the value that this percentage of the points does not exceed,
    /// with a relative error of at most [`super::SKETCH_ACCURACY`].
    Percentile(f64),
}

impl Aggregate {
    /// Parses `count`, `sum`, `avg`, `min`, `max`, `first`, `last`, `rate`, `increase`, or a name
    /// like `p99`.
    pub fn from_name(name: &str) -> Option<Self> {
        Some(match name {
            "count" => Self::Count,
            "sum" => Self::Sum,
            "avg" => Self::Average,
            "min" => Self::Min,
            "max" => Self::Max,
            "first" => Self::First,
            "last" => Self::Last,
            "rate" => Self::Rate,
            "increase" => Self::Increase,
            _ => Self::Percentile(name.strip_prefix('p')?.parse().ok()?),
        })
    }

    pub(crate) fn validate(&self) -> Result<(), InvalidRequest> {
        match self {
            Self::Percentile(percent) if !(0.0..=100.0).contains(percent) => {
                Err(InvalidRequest::new(format!("percentile {percent} is not between 0 and 100")))
            }
            _ => Ok(()),
        }
    }
}

/// The points of one series in a window, added in the order of time.
#[derive(Debug, Default)]
pub(crate) struct SeriesWindow {
    pub(crate) summary: Option<Summary>,
    pub(crate) sketch: Sketch,
    /// The counter's increase, and the time in which it is known.
    pub(crate) increase: f64,
    pub(crate) counted_ns: u64,
}

/// The points of all series of a group in a window.
#[derive(Debug, Default)]
pub(crate) struct GroupWindow {
    /// Its increase is unused: each series has a counter of its own.
    summary: Option<Summary>,
    sketch: Sketch,
    /// The increase and the rate.
    counter: Option<(f64, f64)>,
}

impl GroupWindow {
    /// Adds a series. Of first, or last, points at the same time those of the series that comes
    /// first stay.
    pub(crate) fn add(&mut self, series: SeriesWindow) {
        if series.counted_ns > 0 {
            let (increase, rate) = self.counter.get_or_insert_default();
            *increase += series.increase;
            *rate += series.increase / (series.counted_ns as f64 / 1e9);
        }
        self.sketch.merge(&series.sketch);
        let (Some(own), Some(more)) = (&mut self.summary, series.summary) else {
            self.summary = self.summary.or(series.summary);
            return;
        };
        own.count = own.count.saturating_add(more.count);
        own.sum += more.sum;
        own.min = own.min.min(more.min);
        own.max = own.max.max(more.max);
        if more.first.0 < own.first.0 {
            own.first = more.first;
        }
        if more.last.0 > own.last.0 {
            own.last = more.last;
        }
    }

    pub(crate) fn first_ns(&self) -> Option<i64> {
        self.summary.map(|summary| summary.first.0)
    }

    pub(crate) fn value(&self, aggregate: Aggregate) -> Option<f64> {
        let summary = self.summary;
        Some(match aggregate {
            Aggregate::Count => summary.map_or(0, |summary| summary.count) as f64,
            Aggregate::Sum => summary?.sum,
            Aggregate::Average => summary?.sum / summary?.count as f64,
            Aggregate::Min => summary?.min,
            Aggregate::Max => summary?.max,
            Aggregate::First => summary?.first.1,
            Aggregate::Last => summary?.last.1,
            Aggregate::Increase => self.counter?.0,
            Aggregate::Rate => self.counter?.1,
            Aggregate::Percentile(percent) => {
                self.sketch.percentile(percent)?.clamp(summary?.min, summary?.max)
            }
        })
    }
}
