//! Numbers in values: decimal text, or the 64 bits that atomic operations change.

use aspen_core::LeaseId;

/// The largest number that is shown to people in place of its bytes. Eight bytes that mean
/// something else, as a float or a hash, are nearly always larger.
const SHOWN_MAX: u64 = 1 << 48;

/// Returns whether the bytes are non-blank UTF-8 with no control characters except whitespace.
pub fn is_text(bytes: &[u8]) -> bool {
    aspen_layers::number::is_text(bytes)
}

/// Reads eight bytes as a little-endian integer, unless they are text.
pub fn counter(bytes: &[u8]) -> Option<i64> {
    aspen_layers::number::counter(bytes)
}

/// Parses a canonical decimal integer (not `007`), and returns it with its line ending.
pub fn decimal(bytes: &[u8]) -> Option<(i128, &str)> {
    aspen_layers::number::decimal(bytes)
}

/// Reads a [`counter`] or a [`decimal`].
pub fn number(bytes: &[u8]) -> Option<i128> {
    aspen_layers::number::number(bytes)
}

/// A counter as people read it.
pub fn counter_text(bytes: &[u8]) -> Option<String> {
    let number = counter(bytes).filter(|number| number.unsigned_abs() < SHOWN_MAX)?;
    Some(format!("{number} (number)"))
}

/// Parses a lease's id, also in the quotes that it has in JSON.
pub fn parse_lease(text: &str) -> Result<LeaseId, String> {
    let quoted = text.strip_prefix('"').and_then(|text| text.strip_suffix('"'));
    match quoted.unwrap_or(text).parse() {
        Ok(0) | Err(_) => Err("expected a lease id (a positive integer)".to_owned()),
        Ok(id) => Ok(LeaseId::new(id)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_counter_is_told_from_text_of_the_same_length() {
        assert_eq!(counter(&1_u64.to_le_bytes()), Some(1));
        assert_eq!(counter(&(-1_i64).to_le_bytes()), Some(-1));
        assert_eq!(counter(b"12345678"), None);
        assert_eq!(counter(b"1"), None);
        assert_eq!(counter_text(&0_u64.to_le_bytes()).as_deref(), Some("0 (number)"));
        assert_eq!(counter_text(&1_u64.to_be_bytes()), None);
        assert_eq!(counter_text(&1.5_f64.to_le_bytes()), None);
    }

    #[test]
    fn a_number_is_read_in_either_form() {
        assert_eq!(decimal(b"-40\r\n"), Some((-40, "\r\n")));
        for name in ["", "007", "+1", "1.5", "1 ", "1e3", "-0"] {
            assert_eq!(decimal(name.as_bytes()), None, "{name:?}");
        }
        assert_eq!(
            (number(b"12345678"), number(&7_u64.to_le_bytes())),
            (Some(12_345_678), Some(7))
        );
        assert_eq!(number(b"seven"), None);
    }
}
