//! Times relative to the present, and durations.

use std::time::Duration;

use aspen_core::runtime;
use aspen_import::parse_time_in;

use aspen_text::time_series::parse_width;

pub(super) use aspen_import::time_text as text;

/// The present time, in nanoseconds since the Unix epoch.
pub(super) fn now_ns() -> i64 {
    i64::try_from(runtime::unix_time_ms()).unwrap_or(i64::MAX).saturating_mul(1_000_000)
}

/// Parses a date or time as `ingest` does, nanoseconds, `now`, or a time before it (`-1h`).
pub(super) fn parse(text: &str, now_ns: i64, zone: Option<&str>) -> Result<i64, String> {
    if text == "now" {
        return Ok(now_ns);
    }
    parse_time_in(text, zone).or_else(|error| match text.strip_prefix('-') {
        Some(ago) => Ok(now_ns.saturating_sub(parse_width(ago)?)),
        None => Err(error.to_string()),
    })
}

/// A duration, or `for ever`.
pub(super) fn width(ns: Option<i64>) -> String {
    match ns.map(u64::try_from) {
        Some(Ok(ns)) => humantime::format_duration(Duration::from_nanos(ns)).to_string(),
        Some(Err(_)) | None => "for ever".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_typed_in_many_ways() {
        let now = 1_000_000_000_000;
        for (text, expected) in [
            ("now", now),
            ("-1m", now - 60_000_000_000),
            ("-5", -5),
            ("17", 17),
            ("1700000005", 1_700_000_005_000_000_000),
            ("1970-01-01T00:00:01.5Z", 1_500_000_000),
            ("1970-01-01T02:00:01+02:00", 1_000_000_000),
        ] {
            assert_eq!(parse(text, now, None), Ok(expected), "{text}");
        }
        for bad in ["", "yesterday", "-", "-1x"] {
            assert!(parse(bad, now, None).is_err(), "{bad}");
        }
    }

    #[test]
    fn durations_are_printed() {
        assert_eq!(
            (width(Some(90_000_000_000)), width(None)),
            ("1m 30s".into(), "for ever".into())
        );
    }
}
