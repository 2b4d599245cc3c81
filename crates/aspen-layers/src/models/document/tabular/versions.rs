//! Tells versions such as `3.10` from decimal numbers, which would lose the final zero.

/// In a column without a telling name, a higher part after the point is taken for cents.
const MINOR_VERSION_MAX: &str = "30";

#[derive(Debug, Default)]
pub(super) struct VersionEvidence {
    /// `3.10`.
    has_final_zero: bool,
    /// `3.9`.
    has_one_digit: bool,
    /// `3.05`, `3.75` or `-3.1`.
    has_decimal: bool,
}

impl VersionEvidence {
    /// Adds a cell that is a number.
    pub(super) fn add(&mut self, cell: &str) {
        let Some((major, minor)) = cell.split_once('.') else { return };
        self.has_final_zero |= minor.len() > 1 && minor.ends_with('0');
        self.has_one_digit |= minor.len() == 1;
        let is_minor =
            minor.len() == 1 || minor.len() == 2 && ("10"..=MINOR_VERSION_MAX).contains(&minor);
        self.has_decimal |= !is_minor || !major.bytes().all(|byte| byte.is_ascii_digit());
    }

    pub(super) fn shows_versions(&self, name: &str) -> bool {
        let name = name.to_lowercase();
        let mut words = name.split(|character: char| !character.is_alphabetic());
        let is_named = words.any(|word| word.ends_with("version") || word == "release");
        self.has_final_zero && (is_named || self.has_one_digit && !self.has_decimal)
    }
}
