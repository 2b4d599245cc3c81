//! Times as RFC 3339 writes them: the one parser of all commands.

use std::borrow::Cow;

use jiff::Timestamp;
use jiff::fmt::temporal::Pieces;
use jiff::tz::{Offset, TimeZone};

/// A point in time as a user wrote it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Time {
    at: Timestamp,
    has_offset: bool,
}

impl Time {
    /// Parses `2024-05-01T12:00:00.25+02:00`, exactly. Without an offset the time is UTC. Also
    /// accepts a space for the `T`, an offset like `+0200` or `+02`, and a time without seconds, as
    /// databases and spreadsheets write them.
    pub(super) fn parse(text: &str) -> Option<Self> {
        Self::parse_strictly(text).or_else(|| Self::parse_strictly(&normalized(text)))
    }

    fn parse_strictly(text: &str) -> Option<Self> {
        let pieces = Pieces::parse(text).ok()?;
        let offset = pieces.to_numeric_offset();
        // Zone names are not looked up, so one must not pass for UTC.
        if offset.is_none() && pieces.time_zone_annotation().is_some() {
            return None;
        }
        let civil = pieces.date().to_datetime(pieces.time()?);
        let at = offset.unwrap_or(Offset::UTC).to_timestamp(civil).ok()?;
        Some(Self { at, has_offset: offset.is_some() })
    }

    /// Returns the nanoseconds since 1970, if they fit.
    pub(super) fn unix_ns(self) -> Option<i64> {
        self.at.as_nanosecond().try_into().ok()
    }

    /// Returns the milliseconds since 1970, unless it is earlier.
    pub(super) fn unix_ms(self) -> Option<u64> {
        self.at.as_millisecond().try_into().ok()
    }

    /// Returns whether it has no offset, although local time is not UTC.
    pub(super) fn may_be_local(self) -> bool {
        !self.has_offset && TimeZone::system().to_offset(self.at) != Offset::UTC
    }
}

/// Removes spaces before the offset and zeros beyond nanoseconds, and writes `UTC` as `Z`.
fn normalized(text: &str) -> Cow<'_, str> {
    let is_of_time = |c: char| c.is_ascii_digit() || matches!(c, ':' | '.' | ',');
    let Some((date, rest)) = text.split_at_checked("2024-05-01T".len()) else { return text.into() };
    let (mut time, zone) = rest.split_at(rest.find(|c| !is_of_time(c)).unwrap_or(rest.len()));
    while time.len() > "12:00:00.123456789".len() && time.ends_with('0') {
        time = &time[..time.len() - 1];
    }
    let zone = zone.trim_start();
    format!("{date}{time}{}", if zone == "UTC" { "Z" } else { zone }).into()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use proptest::prelude::*;

    use super::*;

    fn parse(text: &str) -> Option<i64> {
        Time::parse(text)?.unix_ns()
    }

    #[test]
    fn offsets_and_fractions_apply() {
        let at_ns = 1_772_435_700_250_000_000;
        for text in [
            "2026-03-02T07:15:00.250Z",
            "2026-03-02T09:15:00.250+02:00",
            "2026-03-02 12:45:00.25+05:30",
            "2026-03-02 02:15:00,250 -0500",
            "2026-03-02t07:15:00.2500000000z",
            "2026-03-02T07:15:00.25",
            "2026-03-02 07:15:00.25 UTC",
        ] {
            assert_eq!(parse(text), Some(at_ns), "{text}");
        }
        assert_eq!(parse("2026-03-02 07:15"), Some(at_ns - 250_000_000));
        assert_eq!(parse("1969-12-31T23:59:59Z"), Some(-1_000_000_000));
        assert_eq!(parse("2016-12-31T23:59:60Z"), parse("2016-12-31T23:59:59Z"));
    }

    #[test]
    fn what_is_no_time_is_refused() {
        for text in [
            "",
            "2026-03-02",
            "02.03.2026 07:15",
            "2026-02-29T00:00:00Z",
            "2026-13-01T00:00:00Z",
            "2026-03-02T24:00:00Z",
            "2026-03-02T07:15:00.Z",
            "2026-03-02T07:15:00.0000000001Z",
            "2026-03-02T07:15:00+1",
            "2026-03-02T07:15:00 CET",
            "2026-03-02T07:15:00Z ",
            "2026-03-02T07:15:00[Europe/Berlin]",
            "9999-12-31T00:00:00Z",
            "２０２６-03-02T07:15:00Z",
        ] {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn times_are_those_that_are_printed(ms in 0_i64..9_000_000_000_000) {
            prop_assert_eq!(parse(&crate::commands::ts::time::text(ms * 1_000_000)), Some(ms * 1_000_000));
        }
    }
}
