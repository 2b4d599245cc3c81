//! Durations with units.

use std::time::Duration;

/// Parses `10`, `1.5s`, `500ms`, `2m`, `1h 30m` or `7d`, at least a millisecond.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    match parse_time(text)? {
        duration if duration >= Duration::from_millis(1) => Ok(duration),
        _ => Err("expected at least 1ms".to_owned()),
    }
}

/// Parses the same, without a minimum. A number without a unit means seconds.
pub fn parse_time(text: &str) -> Result<Duration, String> {
    let is_bare = text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    match text.parse() {
        Ok(seconds) if is_bare => Duration::try_from_secs_f64(seconds).map_err(|it| it.to_string()),
        _ => humantime::parse_duration(text).map_err(|error| error.to_string()),
    }
}
