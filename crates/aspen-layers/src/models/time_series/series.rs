//! Series, and their limits.

use std::collections::BTreeMap;
use std::fmt;

use aspen_core::{InvalidRequest, runtime};
use serde::{Deserialize, Serialize};

/// The maximum length of a metric name, tag name or tag value, in bytes.
pub const TAG_BYTES_MAX: usize = 256;

/// The maximum number of tags in a series.
pub const TAGS_MAX: usize = 32;

/// The maximum combined length of a series' metric, tag names and tag values, in bytes. They are
/// all part of one key.
pub const SERIES_BYTES_MAX: usize = 2_048;

// Packing doubles what are zero bytes, and adds two bytes for each text.
const _: () =
    assert!(2 * SERIES_BYTES_MAX + 2 * (1 + 2 * TAGS_MAX) + 2_048 <= aspen_core::KEY_BYTES_MAX);

/// A series: a metric, and tags that identify what is measured. The order of tags does not matter.
///
/// ```
/// use aspen_layers::time_series::Series;
///
/// let series = Series::new("cpu", [("host", "a"), ("core", "0")])?;
/// assert_eq!(series, Series::new("cpu", [("core", "0"), ("host", "a")])?);
/// assert_eq!(series.to_string(), "cpu{core=0,host=a}");
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Series {
    metric: String,
    tags: BTreeMap<String, String>,
}

impl Series {
    /// A series of a metric.
    ///
    /// # Errors
    /// If the metric or a tag name is empty, a tag is repeated, or a limit is exceeded, which the
    /// message names. A tag value may be empty.
    pub fn new<K: Into<String>, V: Into<String>>(
        metric: impl Into<String>,
        tags: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Self, InvalidRequest> {
        let mut series = Self { metric: metric.into(), tags: BTreeMap::new() };
        for (tag, value) in tags {
            let (tag, value) = (tag.into(), value.into());
            if let Some(before) = series.tags.insert(tag.clone(), value) {
                let detail = format!("duplicate tag {tag:?} (already set to {before:?})");
                return Err(InvalidRequest::new(detail));
            }
        }
        series.validate()?;
        Ok(series)
    }

    fn validate(&self) -> Result<(), InvalidRequest> {
        let Self { metric, tags } = self;
        if metric.is_empty() || tags.keys().any(String::is_empty) {
            return Err(InvalidRequest::new("metric and tag names must not be empty"));
        }
        InvalidRequest::check_limit("TAGS_MAX", TAGS_MAX, tags.len())?;
        let texts = std::iter::once(metric).chain(tags.keys()).chain(tags.values());
        let lens = texts.map(String::len);
        let check = |len| InvalidRequest::check_limit("TAG_BYTES_MAX", TAG_BYTES_MAX, len);
        lens.clone().try_for_each(check)?;
        InvalidRequest::check_limit("SERIES_BYTES_MAX", SERIES_BYTES_MAX, lens.sum())
    }

    /// The metric.
    pub fn metric(&self) -> &str {
        &self.metric
    }

    /// The tags: values by their names.
    pub fn tags(&self) -> &BTreeMap<String, String> {
        &self.tags
    }

    /// Converts it into its tags.
    pub fn into_tags(self) -> BTreeMap<String, String> {
        self.tags
    }

    /// The value of a tag.
    pub fn tag(&self, name: &str) -> Option<&str> {
        self.tags.get(name).map(String::as_str)
    }
}

impl fmt::Display for Series {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.metric)?;
        for (at, (tag, value)) in self.tags.iter().enumerate() {
            write!(f, "{}{tag}={value}", if at == 0 { '{' } else { ',' })?;
        }
        if self.tags.is_empty() { Ok(()) } else { f.write_str("}") }
    }
}

/// The most series in a group.
pub(crate) const GROUP_SERIES: u64 = 32;

/// The number by which the keys of a series are known. It is never used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct SeriesId(pub(crate) u64);

/// The first of a group's ids. It is random.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SeriesGroupId(u64);

impl SeriesId {
    /// Returns the id after a metric's last one. Series that appear together thus share a group.
    pub(crate) fn after(last: Option<Self>) -> Self {
        let next = last.map(|last| last.0.wrapping_add(1)).filter(|id| id % GROUP_SERIES != 0);
        next.map_or_else(|| Self(runtime::random_u64()).group().first(), Self)
    }

    pub(crate) fn group(self) -> SeriesGroupId {
        SeriesGroupId(self.0 - self.0 % GROUP_SERIES)
    }
}

impl SeriesGroupId {
    pub(crate) fn first(self) -> SeriesId {
        SeriesId(self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_beyond_their_limits_name_them() {
        let long = "x".repeat(TAG_BYTES_MAX + 1);
        let many = |count: usize| (0..count).map(|n| (format!("t{n:02}"), "v".repeat(100)));
        for (series, name) in [
            (Series::new("", [("a", "b")]), "empty"),
            (Series::new("m", [("", "b")]), "empty"),
            (Series::new("m", [("a", "b"), ("a", "c")]), "duplicate tag"),
            (Series::new(long.as_str(), [("a", "b")]), "TAG_BYTES_MAX"),
            (Series::new("m", [("a", long.as_str())]), "TAG_BYTES_MAX"),
            (Series::new("m", many(TAGS_MAX + 1)), "TAGS_MAX"),
            (Series::new("m", many(TAGS_MAX)), "SERIES_BYTES_MAX"),
        ] {
            let error = series.unwrap_err().to_string();
            assert!(error.contains(name), "{error}");
        }
        assert_eq!(Series::new("m", [("a", "")]).unwrap().tag("a"), Some(""));
    }
}
