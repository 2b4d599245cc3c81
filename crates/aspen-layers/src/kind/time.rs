//! The forms of dates and times: texts of one width in UTC, which sort by time.

use jiff::fmt::temporal::Pieces;
use jiff::{SignedDuration, Span, SpanRelativeTo, civil};
use serde_json::Value;

/// Begins the form of a time without a zone. It sorts after those with one.
pub(crate) const LOCAL: &str = "local ";

/// Counts negative years from -10000, so that they sort by time too.
fn sortable(text: String) -> String {
    let negative = text.strip_prefix('-').and_then(|rest| rest.split_once('-'));
    match negative.and_then(|(year, rest)| Some((year.parse::<u16>().ok()?, rest))) {
        Some((year, rest)) => format!("-{:06}-{rest}", 10_000_u16.saturating_sub(year)),
        None => text,
    }
}

pub(super) fn text(form: &str) -> String {
    sortable(form.strip_prefix(LOCAL).unwrap_or(form).to_owned())
}

/// Returns the time in UTC and true if it has an offset, and otherwise the time as it is.
fn parse(text: &str) -> Option<(civil::DateTime, bool)> {
    let pieces = match Pieces::parse(text) {
        Ok(pieces) => pieces,
        // The crate `time` writes a space before the offset.
        Err(_) => {
            let (time, offset) = text.rsplit_once(' ').filter(|(it, _)| it.len() < 40)?;
            return parse(&[time, offset].concat()).filter(|(_, is_zoned)| *is_zoned);
        }
    };
    let time = pieces.date().to_datetime(pieces.time().unwrap_or_default());
    match pieces.to_numeric_offset() {
        Some(offset) => {
            let offset = SignedDuration::from_secs(offset.seconds().into());
            Some((time.checked_sub(offset).ok()?, true))
        }
        None => pieces.time_zone_annotation().is_none().then_some((time, false)),
    }
}

fn with_zone(text: String, is_zoned: bool) -> String {
    if is_zoned { text + "Z" } else { format!("{LOCAL}{text}") }
}

pub(super) fn datetime(text: &str) -> Option<String> {
    let (time, is_zoned) = parse(text)?;
    Some(with_zone(sortable(format!("{time:.9}")), is_zoned))
}

pub(super) fn date(text: &str) -> Option<String> {
    let pieces = Pieces::parse(text).ok().filter(|pieces| pieces.time().is_none())?;
    Some(sortable(pieces.date().to_string()))
}

pub(super) fn time_of_day(text: &str) -> Option<String> {
    let (time, is_zoned) = parse(&format!("2000-01-01T{text}"))?;
    Some(with_zone(format!("{:.9}", time.time()), is_zoned))
}

/// Converts a duration such as `PT1H` or `2 days` to a number of seconds.
pub(super) fn seconds(text: &str) -> Option<String> {
    let with_days =
        || text.parse::<Span>().ok()?.to_duration(SpanRelativeTo::days_are_24_hours()).ok();
    let duration = text.parse::<SignedDuration>().ok().or_else(with_days)?;
    Some(format!("{}e-9", duration.as_nanos()))
}

/// Reads the seconds and nanoseconds that serde writes for a duration.
pub(super) fn seconds_of_parts(parts: &Value) -> Option<String> {
    let (seconds, nanoseconds) = match parts.as_array().map(Vec::as_slice) {
        Some([seconds, nanoseconds]) => (seconds, nanoseconds),
        _ => (parts.get("secs")?, parts.get("nanos")?),
    };
    let seconds = seconds.as_i64().map(i128::from).or(seconds.as_u64().map(i128::from))?;
    Some(format!("{}e-9", seconds * 1_000_000_000 + i128::from(nanoseconds.as_i64()?)))
}

/// Reads the object that serde writes for a `SystemTime`, and the arrays of the crate `time`.
pub(super) fn text_of_parts(parts: &Value) -> Option<String> {
    let number = |part: &Value| i32::try_from(part.as_i64()?).ok();
    if let Some(seconds) = parts.get("secs_since_epoch") {
        let nanoseconds = number(parts.get("nanos_since_epoch")?)?;
        return Some(jiff::Timestamp::new(seconds.as_i64()?, nanoseconds).ok()?.to_string());
    }
    let numbers: Vec<i32> = parts.as_array()?.iter().map(number).collect::<Option<_>>()?;
    let day = |year: i32, ordinal: i32| {
        let first = civil::Date::new(year.try_into().ok()?, 1, 1).ok()?;
        first.with().day_of_year(ordinal.try_into().ok()?).build().ok()
    };
    let clock = |[h, m, s, n]: [i32; 4]| format!("{h:02}:{m:02}:{s:02}.{n:09}");
    Some(match numbers[..] {
        [year, ordinal] => day(year, ordinal)?.to_string(),
        [h, m, s, n] => clock([h, m, s, n]),
        [year, ordinal, h, m, s, n] => format!("{}T{}", day(year, ordinal)?, clock([h, m, s, n])),
        [year, ordinal, h, m, s, n, hours, minutes, seconds] => {
            let sign = if hours.min(minutes).min(seconds) < 0 { '-' } else { '+' };
            let [hours, minutes, seconds] = [hours, minutes, seconds].map(i32::unsigned_abs);
            let (day, clock) = (day(year, ordinal)?, clock([h, m, s, n]));
            format!("{day}T{clock}{sign}{hours:02}:{minutes:02}:{seconds:02}")
        }
        _ => return None,
    })
}
