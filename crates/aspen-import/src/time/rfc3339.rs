//! Times as RFC 3339 writes them: the one parser of all commands.

use jiff::SignedDuration;
use jiff::civil::{DateTime, date};
use jiff::fmt::temporal::Pieces;
use jiff::tz::{Offset, TimeZone};

/// A point in time as a user wrote it.
#[derive(Clone, Copy, Debug)]
pub struct Time {
    civil: DateTime,
    offset: Option<Offset>,
    /// Whether its fraction is a whole number of nanoseconds.
    is_exact: bool,
}

impl Time {
    /// Parses `2024-05-01T12:00:00.25+02:00`. Without an offset the time is UTC. Also accepts a
    /// space for the `T`, an offset like `+0200` or `+02`, and a time without seconds, as databases
    /// and spreadsheets write them.
    pub(super) fn parse(text: &str) -> Option<Self> {
        Self::parse_strictly(text).or_else(|| {
            let (text, is_exact) = normalized(text)?;
            Some(Self { is_exact, ..Self::parse_strictly(&text)? })
        })
    }

    fn parse_strictly(text: &str) -> Option<Self> {
        let pieces = Pieces::parse(text).ok()?;
        let offset = pieces.to_numeric_offset();
        let is_valid = match offset {
            Some(offset) => offset.seconds().abs() < 24 * 60 * 60,
            // Zone names are not looked up, so one must not pass for UTC.
            None => pieces.time_zone_annotation().is_none(),
        };
        let civil = pieces.date().to_datetime(pieces.time()?);
        is_valid.then_some(Self { civil, offset, is_exact: true })
    }

    /// Not by way of a `Timestamp`, which ends before the last day of the year 9999.
    fn since_1970(self) -> SignedDuration {
        let offset = SignedDuration::from_secs(self.offset.map_or(0, Offset::seconds).into());
        self.civil.duration_since(date(1970, 1, 1).into()) - offset
    }

    /// Returns the nanoseconds since 1970, if they fit and are exact.
    pub(super) fn unix_ns(self) -> Option<i64> {
        self.since_1970().as_nanos().try_into().ok().filter(|_| self.is_exact)
    }

    /// Returns the whole milliseconds since 1970, unless it is earlier.
    pub fn unix_ms(self) -> Option<u64> {
        self.since_1970().as_millis().try_into().ok()
    }

    pub(super) fn has_offset(self) -> bool {
        self.offset.is_some()
    }

    /// Returns whether it has no offset, although local time is not UTC.
    pub fn may_be_local(self) -> bool {
        let is_shifted = |at| TimeZone::system().to_offset(at) != Offset::UTC;
        self.offset.is_none() && Offset::UTC.to_timestamp(self.civil).is_ok_and(is_shifted)
    }
}

/// Removes spaces before the offset and digits beyond nanoseconds, and writes `UTC` as `Z`. Also
/// returns whether the time is still exactly what was written.
fn normalized(text: &str) -> Option<(String, bool)> {
    let is_of_time = |c: char| c.is_ascii_digit() || matches!(c, ':' | '.' | ',');
    let (date, rest) = text.split_at_checked("2024-05-01T".len())?;
    let (time, zone) = rest.split_at(rest.find(|c| !is_of_time(c)).unwrap_or(rest.len()));
    let (time, beyond) = time.split_at(time.len().min("12:00:00.123456789".len()));
    let is_exact = beyond.bytes().all(|digit| digit == b'0') && !time.ends_with('.');
    let (time, zone) = (time.strip_suffix('.').unwrap_or(time), zone.trim_start());
    Some((
        format!("{date}{time}{}", if matches!(zone, "UTC" | "GMT") { "Z" } else { zone }),
        is_exact,
    ))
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
            "2026-03-02T07:15:00+25:00",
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
            let printed = crate::time::text(ms * 1_000_000);
            prop_assert_eq!(parse(&printed), Some(ms * 1_000_000));
        }
    }
}
