//! Selectors of series by metric and tags.

use std::collections::BTreeSet;

use super::Series;

/// A condition on one tag of a series.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Matcher {
    /// The tag has one of these values. If the set is empty, no series matches.
    In {
        /// The tag's name.
        tag: String,
        /// The values.
        values: BTreeSet<String>,
    },
    /// The series has the tag, whatever its value.
    Exists {
        /// The tag's name.
        tag: String,
    },
    /// The inner matcher does not hold.
    Not(Box<Matcher>),
}

impl Matcher {
    /// Whether it holds for a series.
    pub fn matches(&self, series: &Series) -> bool {
        match self {
            Self::In { tag, values } => series.tag(tag).is_some_and(|value| values.contains(value)),
            Self::Exists { tag } => series.tag(tag).is_some(),
            Self::Not(other) => !other.matches(series),
        }
    }
}

/// Selects the series of a metric for which every matcher holds.
///
/// ```
/// use aspen_layers::time_series::{Selector, Series};
///
/// let selector = Selector::metric("cpu").with("host", "a").without("core");
/// assert!(selector.matches(&Series::new("cpu", [("host", "a")])?));
/// assert!(!selector.matches(&Series::new("cpu", [("host", "a"), ("core", "0")])?));
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selector {
    pub(crate) metric: String,
    pub(crate) matchers: Vec<Matcher>,
    pub(crate) only: Option<Series>,
}

impl Selector {
    /// Selects all series of a metric.
    pub fn metric(metric: impl Into<String>) -> Self {
        Self { metric: metric.into(), matchers: Vec::new(), only: None }
    }

    /// Selects exactly this series.
    pub fn only(series: &Series) -> Self {
        Self { only: Some(series.clone()), ..Self::metric(series.metric()) }
    }

    /// Restricts the selection to series whose tag has this value.
    pub fn with(self, tag: impl Into<String>, value: impl Into<String>) -> Self {
        self.with_any(tag, [value])
    }

    /// Restricts the selection to series whose tag has one of these values.
    pub fn with_any<V: Into<String>>(
        self,
        tag: impl Into<String>,
        values: impl IntoIterator<Item = V>,
    ) -> Self {
        let values = values.into_iter().map(Into::into).collect();
        self.matching(Matcher::In { tag: tag.into(), values })
    }

    /// Restricts the selection to series that have the tag.
    pub fn with_tag(self, tag: impl Into<String>) -> Self {
        self.matching(Matcher::Exists { tag: tag.into() })
    }

    /// Restricts the selection to series that do not have the tag.
    pub fn without(self, tag: impl Into<String>) -> Self {
        self.matching(Matcher::Not(Box::new(Matcher::Exists { tag: tag.into() })))
    }

    /// Restricts the selection to series that satisfy a matcher.
    pub fn matching(mut self, matcher: Matcher) -> Self {
        self.matchers.push(matcher);
        self
    }

    /// Whether a series is selected.
    pub fn matches(&self, series: &Series) -> bool {
        series.metric() == self.metric
            && self.only.as_ref().is_none_or(|only| only == series)
            && self.matchers.iter().all(|matcher| matcher.matches(series))
    }
}
