//! Integers in values: decimal text, or 64 bits as the atomic operations write them.

/// Whether people have written these bytes: UTF-8 with no control characters but white space, and
/// not that alone.
pub fn is_text(bytes: &[u8]) -> bool {
    let is_typed = |c: char| !c.is_control() || c.is_ascii_whitespace();
    let text = std::str::from_utf8(bytes).ok();
    text.is_some_and(|text| !text.trim().is_empty() && text.chars().all(is_typed))
}

/// The number in eight bytes, little-endian, unless they are text: a counter with only printable
/// bytes would have passed 2^61.
pub fn counter(bytes: &[u8]) -> Option<i64> {
    let number = i64::from_le_bytes(bytes.try_into().ok()?);
    (!is_text(bytes)).then_some(number)
}

/// A whole number written as Rust writes it (`007` is a name), and the line end behind it.
pub fn decimal(bytes: &[u8]) -> Option<(i128, &str)> {
    let text = std::str::from_utf8(bytes).ok()?;
    let digits = text.trim_end_matches(['\r', '\n']);
    let number: i128 = digits.parse().ok()?;
    (number.to_string() == digits).then_some((number, &text[digits.len()..]))
}

/// The number that a value holds in either form.
pub fn number(bytes: &[u8]) -> Option<i128> {
    counter(bytes).map(i128::from).or_else(|| decimal(bytes).map(|(number, _)| number))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_is_read_in_either_form() {
        assert_eq!(counter(&(-1_i64).to_le_bytes()), Some(-1));
        assert_eq!((counter(b"12345678"), counter(b"1")), (None, None));
        assert_eq!(decimal(b"-40\r\n"), Some((-40, "\r\n")));
        for name in ["", "007", "+1", "1.5", "1 ", "1e3", "-0", "seven"] {
            assert_eq!(number(name.as_bytes()), None, "{name:?}");
        }
        assert_eq!(number(b"12345678"), Some(12_345_678));
        assert_eq!(number(&7_u64.to_le_bytes()), Some(7));
    }
}
