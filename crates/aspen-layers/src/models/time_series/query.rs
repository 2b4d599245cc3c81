//! Queries over series, and their results.

mod fill;
mod plan;
mod run;
mod series;
mod windows;

use std::ops::Range;

use aspen_core::InvalidRequest;
use jiff::tz::TimeZone;

use self::windows::{DAY_NS, QueryWindows, WindowSize};
use super::blocks::overlap;
use super::point::validate_time;
use super::{Aggregate, Selector};

pub use fill::Fill;

/// The maximum number of windows in a result, across all groups.
pub const QUERY_WINDOWS_MAX: usize = 100_000;

/// The maximum number of aggregates in a query.
pub const QUERY_AGGREGATES_MAX: usize = 16;

/// The widest window, in nanoseconds: 366 days.
pub const WINDOW_NS_MAX: i64 = 366 * DAY_NS;

const WINDOW_NS_TOO_WIDE: i64 = WINDOW_NS_MAX + 1;

/// Which series are aggregated together.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Grouping {
    /// All of them.
    #[default]
    All,
    /// Those that have the same values of these tags.
    Tags(Vec<String>),
    /// Each series alone.
    Series,
}

/// A query of the points of some series in a time range.
///
/// ```
/// use aspen_layers::time_series::{Aggregate, Query, Selector};
///
/// const MINUTE: i64 = 60_000_000_000;
/// let by_host = Query::new(Selector::metric("cpu").with("core", "0"), 0, 60 * MINUTE)
///     .windows(MINUTE)
///     .aggregates([Aggregate::Average, Aggregate::Percentile(99.0)])
///     .group_by(["host"]);
/// ```
#[derive(Clone, Debug, PartialEq)]
pub struct Query {
    pub(crate) selector: Selector,
    pub(crate) from_ns: i64,
    pub(crate) to_ns: i64,
    windows: QueryWindows,
    fill: Option<Fill>,
    pub(crate) aggregates: Vec<Aggregate>,
    pub(crate) grouping: Grouping,
    pub(crate) rollups: bool,
}

impl Query {
    /// Creates a query for the average of all points in the matching series, from `from_ns`
    /// (inclusive) to `to_ns` (exclusive).
    pub fn new(selector: Selector, from_ns: i64, to_ns: i64) -> Self {
        Self {
            selector,
            from_ns,
            to_ns,
            windows: QueryWindows::default(),
            fill: None,
            aggregates: vec![Aggregate::Average],
            grouping: Grouping::All,
            rollups: true,
        }
    }

    /// Computes one result per window of this width, in nanoseconds. Windows start at multiples of
    /// the width since 1970, except that weeks start on Monday. The first and last are clipped to
    /// the query's time range.
    pub fn windows(mut self, width_ns: i64) -> Self {
        self.windows.size = WindowSize::Nanoseconds(width_ns);
        self
    }

    /// Computes one result per window of this many calendar months: 3 gives quarters, and 12 years.
    /// Windows are aligned to January of the year 0, and clipped to the query's time range.
    pub fn calendar_months(mut self, months: u16) -> Self {
        self.windows.size = WindowSize::Months(months);
        self
    }

    /// Aligns the windows to the clocks of a time zone, such as `Europe/Berlin`, instead of UTC. A
    /// day then has 23 or 25 hours when the clocks change.
    ///
    /// # Errors
    /// If the system's time zone database has no such zone.
    pub fn in_zone(mut self, name: &str) -> Result<Self, InvalidRequest> {
        let zone = TimeZone::get(name).map_err(|error| InvalidRequest::new(error.to_string()))?;
        self.windows.zone = Some(zone);
        Ok(self)
    }

    /// Returns windows without points too, instead of omitting them.
    pub fn fill(self, fill: Fill) -> Self {
        Self { fill: Some(fill), ..self }
    }

    /// The aggregates to compute, instead of the average.
    pub fn aggregates(self, aggregates: impl IntoIterator<Item = Aggregate>) -> Self {
        Self { aggregates: aggregates.into_iter().collect(), ..self }
    }

    /// Groups the series by their values for these tags, with one result per group. A missing tag
    /// counts as empty.
    pub fn group_by<T: Into<String>>(self, tags: impl IntoIterator<Item = T>) -> Self {
        let tags = tags.into_iter().map(Into::into).collect();
        Self { grouping: Grouping::Tags(tags), ..self }
    }

    /// One result for each series.
    pub fn by_series(self) -> Self {
        Self { grouping: Grouping::Series, ..self }
    }

    /// Reads only raw points. By default, roll-ups are used wherever their windows fit into those
    /// of the query. The result is the same either way, except for rounding in sums.
    pub fn from_points(self) -> Self {
        Self { rollups: false, ..self }
    }

    /// Checks the query against the limits.
    ///
    /// # Errors
    /// If a limit is exceeded. The error names the limit.
    pub fn validate(&self) -> Result<(), InvalidRequest> {
        validate_time(self.from_ns)?;
        validate_time(self.to_ns)?;
        if matches!(self.windows.size, WindowSize::Nanoseconds(..1 | WINDOW_NS_TOO_WIDE..)) {
            let detail = format!("a window must be 1 to {WINDOW_NS_MAX} ns wide (WINDOW_NS_MAX)");
            return Err(InvalidRequest::new(detail));
        }
        if self.windows.size == WindowSize::Months(0) {
            return Err(InvalidRequest::new("a calendar window must have at least one month"));
        }
        let count = self.aggregates.len();
        if count == 0 {
            return Err(InvalidRequest::new("a query needs an aggregate"));
        }
        InvalidRequest::check_limit("QUERY_AGGREGATES_MAX", QUERY_AGGREGATES_MAX, count)?;
        self.aggregates.iter().try_for_each(Aggregate::validate)
    }

    pub(crate) fn needs_sketch(&self) -> bool {
        self.aggregates.iter().any(|aggregate| matches!(aggregate, Aggregate::Percentile(_)))
    }

    fn needs_counter(&self) -> bool {
        self.aggregates.iter().any(|it| matches!(it, Aggregate::Rate | Aggregate::Increase))
    }

    fn times(&self) -> Range<i64> {
        self.from_ns..self.to_ns
    }

    /// Returns the window of a time in the query's range.
    fn window_at(&self, at_ns: i64) -> Range<i64> {
        overlap(&self.windows.at(at_ns), &self.times())
    }
}

fn too_many_windows(count: usize) -> Result<(), InvalidRequest> {
    InvalidRequest::check_limit("QUERY_WINDOWS_MAX", QUERY_WINDOWS_MAX, count)
}

/// A window of a result.
#[derive(Clone, Debug, PartialEq)]
pub struct Window {
    /// The start of the window, in nanoseconds since the Unix epoch. If the first window is
    /// clipped, this is the start of the query.
    pub start_ns: i64,
    /// A value for each of the query's aggregates; `None` where it is undefined, as for the rate
    /// of a single point.
    pub values: Vec<Option<f64>>,
}

/// The result for one group.
#[derive(Clone, Debug, PartialEq)]
pub struct Group {
    /// The tags that the series have in common: those grouped by, or all of a single series.
    pub tags: Vec<(String, String)>,
    /// How many of its series contribute to a window.
    pub series: usize,
    /// The windows that have points, in order.
    pub windows: Vec<Window>,
}
