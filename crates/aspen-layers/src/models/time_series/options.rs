//! Options of a collection: buckets, roll-ups and retention.

use aspen_core::InvalidRequest;
use serde::{Deserialize, Serialize};

/// Times and widths are counted in nanoseconds.
const SECOND_NS: i64 = 1_000_000_000;
const MINUTE_NS: i64 = 60 * SECOND_NS;
const HOUR_NS: i64 = 60 * MINUTE_NS;
const DAY_NS: i64 = 24 * HOUR_NS;

/// The widest bucket, in nanoseconds: 31 days.
pub const BUCKET_NS_MAX: i64 = 31 * DAY_NS;

/// The maximum number of roll-ups in a collection.
pub const ROLLUPS_MAX: usize = 8;

/// The maximum ratio between the widths of consecutive roll-ups: the number of minutes in a day. A
/// window is recomputed from the narrower windows whenever one of them changes.
pub(crate) const ROLLUP_RATIO_MAX: i64 = 1_440;

/// A roll-up: aggregates of every window of one width.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RollupOptions {
    /// How wide a window is, in nanoseconds.
    pub width_ns: i64,
    /// How long windows are retained, in nanoseconds. `None` means forever, and 0 as long as the
    /// points.
    pub retention_ns: Option<i64>,
}

impl RollupOptions {
    /// Creates a roll-up with windows of this width, retained forever.
    pub const fn of_width(width_ns: i64) -> Self {
        Self { width_ns, retention_ns: None }
    }
}

/// The storage options of a time series collection. Only retention can be changed after the
/// collection is created.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeSeriesOptions {
    /// The width of buckets, the time ranges by which points are deleted, in
    /// nanoseconds, up to [`BUCKET_NS_MAX`]. The default is a day. With narrower ones, expired
    /// points free their space sooner, and writers do more upkeep.
    pub bucket_ns: i64,
    /// How long points are retained, in nanoseconds; `None` means forever.
    pub retention_ns: Option<i64>,
    /// The roll-ups, from narrowest to widest. By default, minutes are kept as long as the points,
    /// and hours forever. Each width must divide the next, and the last must divide the bucket
    /// width. Each roll-up must be retained at least as long as the previous one, and the first at
    /// least as long as the points.
    pub rollups: Vec<RollupOptions>,
    /// Whether roll-ups store sketches for percentiles. A sketch takes about two bytes per distinct
    /// value in a window, where values are distinct if they differ by more than 2 %. Without
    /// sketches, percentiles are computed from raw points.
    pub percentiles: bool,
}

impl Default for TimeSeriesOptions {
    fn default() -> Self {
        Self {
            bucket_ns: DAY_NS,
            retention_ns: None,
            rollups: vec![
                RollupOptions { width_ns: MINUTE_NS, retention_ns: Some(0) },
                RollupOptions::of_width(HOUR_NS),
            ],
            percentiles: true,
        }
    }
}

impl TimeSeriesOptions {
    /// Validates the options.
    ///
    /// # Errors
    /// If an option is out of range or conflicts with another. The error names the option.
    pub fn validate(&self) -> Result<(), InvalidRequest> {
        if !(1..=BUCKET_NS_MAX).contains(&self.bucket_ns) {
            let detail = format!("bucket_ns must be 1 to {BUCKET_NS_MAX} (BUCKET_NS_MAX)");
            return Err(InvalidRequest::new(detail));
        }
        InvalidRequest::check_limit("ROLLUPS_MAX", ROLLUPS_MAX, self.rollups.len())?;
        self.validate_widths()?;
        self.validate_retention()
    }

    /// Returns how long the points and each roll-up are kept, in nanoseconds.
    pub fn kept_ns(&self) -> Vec<Option<i64>> {
        let own = |it: &RollupOptions| match it.retention_ns {
            Some(0) => self.retention_ns,
            own => own,
        };
        std::iter::once(self.retention_ns).chain(self.rollups.iter().map(own)).collect()
    }

    fn validate_widths(&self) -> Result<(), InvalidRequest> {
        let widths = self.rollups.iter().map(|rollup| rollup.width_ns);
        let mut narrower = None;
        for width in widths.clone().chain([self.bucket_ns]) {
            if width <= 0 || narrower.is_some_and(|narrower| width % narrower != 0) {
                let detail = "each roll-up's width must divide the next width and the bucket width";
                return Err(InvalidRequest::new(detail));
            }
            narrower = Some(width);
        }
        let widths: Vec<i64> = widths.collect();
        for pair in widths.windows(2) {
            let ratio = pair[1] / pair[0];
            if ratio < 2 {
                return Err(InvalidRequest::new("two roll-ups have the same width"));
            }
            InvalidRequest::check_limit("ROLLUP_RATIO_MAX", ROLLUP_RATIO_MAX, ratio)?;
        }
        Ok(())
    }

    fn validate_retention(&self) -> Result<(), InvalidRequest> {
        let mut shorter = Some(0);
        for kept in self.kept_ns() {
            let is_longer = match (shorter, kept) {
                (_, None) => true,
                (None, Some(_)) => false,
                (Some(shorter), Some(kept)) => kept > 0 && kept >= shorter,
            };
            if !is_longer {
                let detail =
                    "roll-ups must be kept at least as long as points and narrower roll-ups";
                return Err(InvalidRequest::new(detail));
            }
            shorter = kept;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_out_of_bounds_say_which() {
        let default = TimeSeriesOptions::default;
        assert_eq!(default().validate(), Ok(()));
        let widths = |widths: &[i64]| widths.iter().map(|w| RollupOptions::of_width(*w)).collect();
        let kept = |width_ns, kept| RollupOptions { width_ns, retention_ns: Some(kept) };
        for (options, name) in [
            (TimeSeriesOptions { bucket_ns: 0, ..default() }, "bucket_ns"),
            (TimeSeriesOptions { bucket_ns: BUCKET_NS_MAX + 1, ..default() }, "BUCKET_NS_MAX"),
            (TimeSeriesOptions { rollups: widths(&[1; 9]), ..default() }, "ROLLUPS_MAX"),
            (TimeSeriesOptions { rollups: widths(&[0]), ..default() }, "divide"),
            (TimeSeriesOptions { rollups: widths(&[7]), ..default() }, "divide"),
            (TimeSeriesOptions { rollups: widths(&[1_000, 1_000]), ..default() }, "same width"),
            (TimeSeriesOptions { rollups: widths(&[1, DAY_NS]), ..default() }, "ROLLUP_RATIO_MAX"),
            (TimeSeriesOptions { retention_ns: Some(0), ..default() }, "kept"),
            (
                TimeSeriesOptions {
                    retention_ns: Some(10),
                    rollups: vec![kept(MINUTE_NS, 9)],
                    ..default()
                },
                "kept",
            ),
            (TimeSeriesOptions { rollups: vec![kept(MINUTE_NS, 9)], ..default() }, "kept"),
        ] {
            let error = options.validate().unwrap_err().to_string();
            assert!(error.contains(name), "{error}");
        }
    }
}
