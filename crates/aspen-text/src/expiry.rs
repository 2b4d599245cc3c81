//! The text form of `expires_at`.

use aspen_core::expiry::Expiry;
use aspen_core::{Key, Operation, Value};

/// Parses an RFC 3339 time.
///
/// # Errors
/// If it is malformed, lacks an offset, or is before 1970.
pub fn parse_expires_at(text: &str) -> Result<Expiry, String> {
    let expiry =
        text.parse::<jiff::Timestamp>().ok().and_then(|time| time.try_into().ok()).map(Expiry::At);
    let expected = "expected a time with an offset, such as 2030-01-31T12:00:00Z";
    expiry.filter(|expiry| expiry.ttl_ms().is_ok()).ok_or_else(|| expected.to_owned())
}

pub(crate) fn put_until(key: Key, value: Value, text: &str) -> Result<Operation, String> {
    let ttl_ms = parse_expires_at(text)?.ttl_ms().map_err(|error| error.to_string())?;
    Ok(Operation::PutTtl { key, value, ttl_ms: ttl_ms.unwrap_or_default() })
}
