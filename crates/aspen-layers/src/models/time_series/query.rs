//! Queries over series, and their results.

mod calendar;
mod plan;
mod run;

use aspen_core::InvalidRequest;

use super::point::validate_time;
use super::{Aggregate, Selector};

/// The maximum number of windows in a result, across all groups.
pub const QUERY_WINDOWS_MAX: usize = 100_000;

/// The maximum number of aggregates in a query.
pub const QUERY_AGGREGATES_MAX: usize = 16;

/// The widest window, in nanoseconds: 366 days.
pub const WINDOW_NS_MAX: i64 = 366 * 24 * 3_600 * 1_000_000_000;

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
    pub(crate) window_ns: Option<i64>,
    /// The width of calendar windows. `window_ns` is then a day, of which they are multiples.
    pub(crate) window_months: Option<u16>,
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
            window_ns: None,
            window_months: None,
            aggregates: vec![Aggregate::Average],
            grouping: Grouping::All,
            rollups: true,
        }
    }

    /// Computes one result per window of this width, in nanoseconds. Windows are aligned to
    /// multiples of the width since the Unix epoch; the first and last are clipped to the query's
    /// time range.
    pub fn windows(self, width_ns: i64) -> Self {
        Self { window_ns: Some(width_ns), window_months: None, ..self }
    }

    /// Computes one result per window of this many calendar months in UTC: 3 gives quarters, and 12
    /// years. Windows are aligned to January of the year 0, and clipped to the query's time range.
    pub fn calendar_months(self, months: u16) -> Self {
        Self { window_ns: Some(calendar::DAY_NS), window_months: Some(months), ..self }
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
        if self.window_ns.is_some_and(|width| !(1..=WINDOW_NS_MAX).contains(&width)) {
            let detail = format!("a window must be 1 to {WINDOW_NS_MAX} ns wide (WINDOW_NS_MAX)");
            return Err(InvalidRequest::new(detail));
        }
        if self.window_months == Some(0) {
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
        self.aggregates.iter().any(Aggregate::needs_sketch)
    }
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
    /// How many series there are.
    pub series: usize,
    /// The windows that have points, in order.
    pub windows: Vec<Window>,
}
