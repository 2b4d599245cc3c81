//! Durations with units.

use std::time::Duration;

/// Parses `10`, `1.5s`, `500ms`, `2m`, `1h 30m` or `7d`, at least a millisecond.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    match parse_time(text)? {
        duration if duration >= Duration::from_millis(1) => Ok(duration),
        _ => Err("expected at least 1ms".to_owned()),
    }
}

/// Parses the same, without a minimum.
pub fn parse_time(text: &str) -> Result<Duration, String> {
    // `humantime` knows every unit, but neither numbers without a unit nor fractions.
    if let Ok(duration) = humantime::parse_duration(text) {
        return Ok(duration);
    }
    let unit_at = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (number, unit) = text.split_at(unit_at);
    let seconds_per_unit = match unit.trim() {
        "" | "s" => 1.0,
        "ms" => 0.001,
        "m" => 60.0,
        "h" => 3_600.0,
        "d" => 86_400.0,
        other => return Err(format!("unknown unit {other:?}; use ms, s, m, h or d")),
    };
    let number: f64 = number.parse().map_err(|_| "expected a number, e.g. 10s".to_owned())?;
    Duration::try_from_secs_f64(number * seconds_per_unit).map_err(|error| error.to_string())
}
