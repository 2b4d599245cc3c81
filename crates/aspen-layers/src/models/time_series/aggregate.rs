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
    /// The per-second increase of a counter, from the window's first point to its last. A decrease
    /// is treated as a reset to zero. For several series, it is the sum of their rates. A series
    /// with a single point in the window has no rate.
    Rate,
    /// A percentile, from 0 to 100: the value that this percentage of the points does not exceed,
    /// with a relative error of at most [`super::SKETCH_ACCURACY`].
    Percentile(f64),
}

impl Aggregate {
    /// Parses `count`, `sum`, `avg`, `min`, `max`, `first`, `last`, `rate`, or a name like `p99`.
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

    pub(crate) fn needs_sketch(&self) -> bool {
        matches!(self, Self::Percentile(_))
    }
}

/// The points of one series in a window, added in the order of time.
#[derive(Debug, Default)]
pub(crate) struct SeriesWindow {
    pub(crate) summary: Option<Summary>,
    pub(crate) sketch: Option<Sketch>,
}

/// The points of all series of a group in a window.
#[derive(Debug)]
pub(crate) struct GroupWindow {
    /// Its increase is unused: each series has a counter of its own.
    summary: Summary,
    sketch: Option<Sketch>,
    rate: Option<f64>,
}

impl GroupWindow {
    /// That of one series; `None` when it has no points.
    pub(crate) fn of(series: SeriesWindow) -> Option<Self> {
        let summary = series.summary?;
        Some(Self { summary, sketch: series.sketch, rate: summary.rate() })
    }

    /// Adds that of another series. Of first, or last, points at the same time those of the series
    /// that comes first stay.
    pub(crate) fn merge(&mut self, other: Self) {
        let (own, more) = (&mut self.summary, other.summary);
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
        if let (Some(own), Some(more)) = (&mut self.sketch, &other.sketch) {
            own.merge(more);
        }
        self.rate = match (self.rate, other.rate) {
            (Some(own), Some(more)) => Some(own + more),
            (own, more) => own.or(more),
        };
    }

    pub(crate) fn value(&self, aggregate: Aggregate) -> Option<f64> {
        let Summary { count, sum, min, max, first, last, .. } = self.summary;
        match aggregate {
            Aggregate::Count => Some(count as f64),
            Aggregate::Sum => Some(sum),
            Aggregate::Average => Some(sum / count as f64),
            Aggregate::Min => Some(min),
            Aggregate::Max => Some(max),
            Aggregate::First => Some(first.1),
            Aggregate::Last => Some(last.1),
            Aggregate::Rate => self.rate,
            Aggregate::Percentile(percent) => {
                let found = self.sketch.as_ref()?.quantile(percent / 100.0)?;
                Some(found.clamp(min, max))
            }
        }
    }
}
