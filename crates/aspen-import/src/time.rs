//! Parsing and printing of times.

pub(crate) mod dates;
mod month_names;
mod rfc3339;

use jiff::Timestamp;
use jiff::tz::{Offset, TimeZone};

use crate::ImportError;

pub use rfc3339::Time;

/// The years in which most measurements are made, in nanoseconds since 1970: 2000 up to 2100.
const USUAL_NS: std::ops::Range<i128> = 946_684_800_000_000_000..4_102_444_800_000_000_000;

/// Times before this, the end of 1970, are more likely those of another unit.
const UNUSUAL_NS: i64 = 31_536_000_000_000_000;

/// The digits that a number may have: more than any time needs.
const DIGITS_MAX: usize = 36;

/// How many digits spreadsheets and `printf` leave of a number with an exponent, at most.
const ROUNDED_DIGITS: u32 = 7;

/// The unit of a number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
#[non_exhaustive]
pub enum TimeUnit {
    /// Nanoseconds.
    #[default]
    Ns,
    /// Microseconds.
    Us,
    /// Milliseconds.
    Ms,
    /// Seconds.
    S,
}

impl TimeUnit {
    const ALL: [Self; 4] = [Self::S, Self::Ms, Self::Us, Self::Ns];

    /// The name in `--unit`, and the power of ten by which it becomes nanoseconds.
    fn name_and_power(self) -> (&'static str, i32) {
        match self {
            Self::Ns => ("ns", 0),
            Self::Us => ("us", 3),
            Self::Ms => ("ms", 6),
            Self::S => ("s", 9),
        }
    }
}

/// Parses RFC 3339, a date such as `2024-05-01`, `May 1 2024` or `2024`, or a number of
/// nanoseconds. Returns the nanoseconds since 1970. A time without an offset is UTC.
///
/// # Errors
/// If the text is none of these, or is ambiguous, like `01/02/2024`.
pub fn parse_time(text: &str) -> Result<i64, ImportError> {
    let at_ns = dates::compact(text).or_else(|| text.parse().ok());
    at_ns.or_else(|| dates::unambiguous(text)?.unix_ns()).ok_or_else(|| {
        ImportError::Invalid(format!("{}, nor an unambiguous date, like 2024-05-01", unknown(text)))
    })
}

/// Like [`parse_time`], but a time without an offset is in a zone such as `Europe/Berlin`, if
/// given, and a number has the unit that puts it between the years 2000 and 2100.
///
/// # Errors
/// Also if there is no such zone.
pub fn parse_time_in(text: &str, zone: Option<&str>) -> Result<i64, ImportError> {
    let zone = zone.map(zone_named).transpose()?;
    if let Some(unit) = usual_unit(text).filter(|_| dates::compact(text).is_none()) {
        return of_point(text, unit).map_err(ImportError::Invalid);
    }
    let at_ns = parse_time(text)?;
    let is_local = dates::compact(text).is_some() || dates::lacks_offset(text, None);
    let in_zone = zone.filter(|_| is_local).and_then(|zone| {
        let civil = Offset::UTC.to_datetime(Timestamp::from_nanosecond(at_ns.into()).ok()?);
        zone.to_timestamp(civil).ok()?.as_nanosecond().try_into().ok()
    });
    Ok(in_zone.unwrap_or(at_ns))
}

pub(crate) fn zone_named(name: &str) -> Result<TimeZone, ImportError> {
    TimeZone::get(name).map_err(|error| ImportError::Invalid(format!("--zone: {error}")))
}

/// Returns the unit in which a number is a usual time.
pub(crate) fn usual_unit(text: &str) -> Option<TimeUnit> {
    let number = Decimal::parse(text.trim())?;
    TimeUnit::ALL.into_iter().find(|unit| is_usual(number, *unit))
}

fn unknown(text: &str) -> String {
    format!("time {text:?} is neither a number nor RFC 3339, like 2024-05-01T12:00:00+02:00")
}

/// Parses a point's time: a number of a unit, or RFC 3339. A fraction counts to the nanosecond.
pub(crate) fn of_point(text: &str, unit: TimeUnit) -> Result<i64, String> {
    let text = text.trim();
    let Some(number) = Decimal::parse(text) else {
        return Time::parse(text).and_then(Time::unix_ns).ok_or_else(|| unknown(text));
    };
    if number.is_rounded(text) {
        let hint = "format the column as whole numbers before saving it";
        return Err(format!("time {text} was rounded, perhaps by a spreadsheet: {hint}"));
    }
    let (name, power) = unit.name_and_power();
    let at_ns = number.times_ten_to(power).ok_or("is finer than a nanosecond, or too long");
    at_ns.and_then(|at_ns| i64::try_from(at_ns).map_err(|_| "is too far from 1970")).map_err(
        |what| {
            let meant = meant(number, unit).map(|other| format!("; did you mean --unit {other}?"));
            format!("time {text} {name} {what}{}", meant.unwrap_or_default())
        },
    )
}

/// Returns whether a time is in 1970, where numbers of a larger unit end up.
pub(crate) fn is_in_1970(at_ns: i64) -> bool {
    (0..UNUSUAL_NS).contains(&at_ns)
}

/// What to ask when a time is a number that makes more sense in another unit.
pub(crate) fn doubt(text: &str, at_ns: i64, unit: TimeUnit) -> Option<String> {
    let number = Decimal::parse(text.trim()).filter(|_| is_in_1970(at_ns))?;
    let meant = meant(number, unit)?;
    let (name, _) = unit.name_and_power();
    let (text, shown) = (text.trim(), self::text(at_ns));
    Some(format!("time {text} is {shown} with --unit {name}; did you mean --unit {meant}?"))
}

/// The unit in which a number is a usual time.
fn meant(number: Decimal, unit: TimeUnit) -> Option<&'static str> {
    let mut others = TimeUnit::ALL.into_iter().filter(|other| *other != unit);
    others.find(|other| is_usual(number, *other)).map(|other| other.name_and_power().0)
}

fn is_usual(number: Decimal, unit: TimeUnit) -> bool {
    let (_, power) = unit.name_and_power();
    // The fraction does not matter here.
    let whole = number.times_ten_to(power).or_else(|| number.whole().times_ten_to(power));
    whole.is_some_and(|at_ns| USUAL_NS.contains(&at_ns))
}

/// A decimal number, exactly: digits, and the power of ten that they count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Decimal {
    digits: i128,
    power: i32,
}

impl Decimal {
    /// Parses `-12.5` or `1.25e9`.
    fn parse(text: &str) -> Option<Self> {
        let (number, exponent) = match text.split_once(['e', 'E']) {
            Some((number, exponent)) => (number, exponent.parse::<i16>().ok()?),
            None => (text, 0),
        };
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        let digits = format!("{whole}{fraction}");
        let unsigned = digits.strip_prefix(['-', '+']).unwrap_or(&digits);
        let is_number = !unsigned.is_empty() && unsigned.bytes().all(|it| it.is_ascii_digit());
        if !is_number || digits.len() > DIGITS_MAX || fraction.starts_with(['-', '+']) {
            return None;
        }
        let power = i32::from(exponent) - i32::try_from(fraction.len()).ok()?;
        Some(Self { digits: digits.parse().ok()?, power })
    }

    /// Whether it was shortened for a narrow cell (`1.77243E+09`), where others write exponents to
    /// leave out zeros.
    fn is_rounded(self, text: &str) -> bool {
        let has_plus = text.contains("e+") || text.contains("E+");
        has_plus && self.power > 0 && self.digits.unsigned_abs() < 10_u128.pow(ROUNDED_DIGITS)
    }

    /// The number times a power of ten, if that is a whole number that fits.
    fn times_ten_to(self, power: i32) -> Option<i128> {
        let power = self.power + power;
        let factor = 10_i128.checked_pow(power.unsigned_abs())?;
        match power {
            0.. => self.digits.checked_mul(factor),
            _ => (self.digits % factor == 0).then_some(self.digits / factor),
        }
    }

    /// The number without its fraction.
    fn whole(self) -> Self {
        let factor = 10_i128.checked_pow(self.power.min(0).unsigned_abs());
        factor
            .map_or(self, |factor| Self { digits: self.digits / factor, power: self.power.max(0) })
    }
}

/// Formats a time as RFC 3339.
pub fn text(at_ns: i64) -> String {
    let digits = match (at_ns % 1_000_000_000, at_ns % 1_000_000) {
        (0, _) => 0,
        (_, 0) => 3,
        _ => 9,
    };
    Timestamp::from_nanosecond(at_ns.into())
        .map_or_else(|_| format!("{at_ns} ns"), |time| format!("{time:.digits$}"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;

    #[test]
    fn times_of_points_have_a_unit_and_are_exact() {
        for (text, unit, at_ns) in [
            (" 2 ", TimeUnit::S, 2_000_000_000),
            ("-2", TimeUnit::Us, -2_000),
            ("1772434800.25", TimeUnit::S, 1_772_434_800_250_000_000),
            ("1772434800.250000001", TimeUnit::S, 1_772_434_800_250_000_001),
            ("1.77243480025e9", TimeUnit::S, 1_772_434_800_250_000_000),
            ("1.77243E9", TimeUnit::S, 1_772_430_000_000_000_000),
            ("1970-01-01T00:00:02Z", TimeUnit::Ns, 2_000_000_000),
        ] {
            assert_eq!(of_point(text, unit), Ok(at_ns), "{text}");
        }
        let rounded = of_point("1.77243E+09", TimeUnit::S).unwrap_err();
        assert!(rounded.contains("rounded, perhaps by a spreadsheet"), "{rounded}");
        for bad in ["0.5", "1e400", "1.2.3", "1.-2", ".", "e3", "--1"] {
            assert!(of_point(bad, TimeUnit::Ns).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_wrong_unit_is_told() {
        let far = of_point("1772434800000", TimeUnit::S).unwrap_err();
        assert!(far.ends_with("did you mean --unit ms?"), "{far}");
        let fine = of_point("1772434800.25", TimeUnit::Ns).unwrap_err();
        assert!(fine.ends_with("did you mean --unit s?"), "{fine}");
        let early = doubt("1772434800.25", 1_772_434_800, TimeUnit::Ns).unwrap();
        assert!(early.ends_with("did you mean --unit s?"), "{early}");
        assert_eq!(doubt("1970-01-01T00:00:02Z", 2_000_000_000, TimeUnit::Ns), None);
        assert_eq!(doubt("60", 60_000_000_000, TimeUnit::S), None);
    }

    #[test]
    fn times_are_shown_as_short_as_they_are() {
        assert_eq!(text(0), "1970-01-01T00:00:00Z");
        assert_eq!(text(1_500_000_000), "1970-01-01T00:00:01.500Z");
        assert_eq!(text(1), "1970-01-01T00:00:00.000000001Z");
        assert_eq!(text(-1), "1969-12-31T23:59:59.999999999Z");
    }
}
