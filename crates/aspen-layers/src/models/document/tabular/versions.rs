//! Tells versions such as `3.10` from decimal numbers, which would lose the final zero.

/// In a column without a telling name, a higher part after the point is taken for cents.
const MINOR_VERSION_MAX: &str = "30";

#[derive(Debug, Default)]
pub(super) struct VersionEvidence {
    /// `3.10`.
    has_final_zero: bool,
    /// A bit for each major version with such a cell, and for each with one like `3.9`.
    with_final_zero: u128,
    with_one_digit: u128,
    /// `3.05`, `3.75` or `-3.1`.
    has_decimal: bool,
}

impl VersionEvidence {
    /// Adds a cell that is a number.
    pub(super) fn add(&mut self, cell: &str) {
        let Some((major, minor)) = cell.split_once('.') else { return };
        let has_final_zero = minor.len() > 1 && minor.ends_with('0');
        self.has_final_zero |= has_final_zero;
        match major.parse().ok().and_then(|major| 1_u128.checked_shl(major)) {
            Some(bit) if minor.len() == 1 => self.with_one_digit |= bit,
            Some(bit) if minor.len() == 2 && ("10"..=MINOR_VERSION_MAX).contains(&minor) => {
                self.with_final_zero |= if has_final_zero { bit } else { 0 };
            }
            _ => self.has_decimal = true,
        }
    }

    pub(super) fn shows_versions(&self, name: &str) -> bool {
        let name = name.to_lowercase();
        let has = |ends: &[&str]| {
            let mut words = name.split(|character: char| !character.is_alphabetic());
            words.any(|word| ends.iter().any(|end| word.ends_with(end)))
        };
        let has_pair = self.with_final_zero & self.with_one_digit != 0 && !self.has_decimal;
        (self.has_final_zero && has(&["version", "release", "code"]))
            || (has_pair && !has(&["price", "cost", "amount", "rate", "total", "fee", "value"]))
    }
}
