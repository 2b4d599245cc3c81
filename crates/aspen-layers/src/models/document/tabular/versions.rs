//! Tells versions such as `3.10` from decimal numbers, which would lose the final zero.

use super::excerpt;

/// In a column without a telling name, a higher part after the point is taken for cents.
const MINOR_VERSION_MAX: &str = "30";

/// A column whose name has a word with such an ending holds versions or codes.
const VERSION_ENDINGS: [&str; 3] = ["version", "release", "code"];

/// A column with such a name holds versions.
const PRODUCTS: &str =
    "api firmware go kernel kubernetes node os perl php py python ruby rust sdk ver";

/// A column whose name has one of these words holds quantities.
const QUANTITIES: &str = "amount area avg balance cost depth discount distance duration fee height \
    kg km length margin mass mean percent price quantity qty rate rating ratio revenue salary \
    score size speed tax temp temperature total value volume weight width";

#[derive(Debug, Default)]
pub(super) struct VersionEvidence {
    /// `3.10`.
    with_zero: Option<String>,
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
        if has_final_zero {
            self.with_zero.get_or_insert_with(|| excerpt(cell));
        }
        match major.parse().ok().and_then(|major| 1_u128.checked_shl(major)) {
            Some(bit) if minor.len() == 1 => self.with_one_digit |= bit,
            Some(bit) if minor.len() == 2 && ("10"..=MINOR_VERSION_MAX).contains(&minor) => {
                self.with_final_zero |= if has_final_zero { bit } else { 0 };
            }
            _ => self.has_decimal = true,
        }
    }

    pub(super) fn shows_versions(&self, name: &str) -> bool {
        let is_named = has_word(name, |word| VERSION_ENDINGS.iter().any(|it| word.ends_with(it)))
            || !self.has_decimal
                && PRODUCTS.split(' ').any(|product| product.eq_ignore_ascii_case(name.trim()));
        let has_pair = self.with_final_zero & self.with_one_digit != 0;
        (self.with_zero.is_some() && is_named) || (has_pair && self.unclear_cell(name).is_some())
    }

    /// Returns a cell like `3.10` that stands beside one like `2.7`. Programs print decimals either
    /// with a fixed number of digits or without final zeros, but people may type both.
    pub(super) fn unclear_cell(&self, name: &str) -> Option<&String> {
        self.with_zero.as_ref().filter(|_| {
            (self.with_final_zero != 0 && self.with_one_digit != 0)
                && !self.has_decimal
                && !has_word(name, |word| QUANTITIES.split(' ').any(|it| it == word))
        })
    }
}

/// Tests the words of a name such as `unit_price` or `unitPrice`, in lower case.
fn has_word(name: &str, is_wanted: impl Fn(&str) -> bool) -> bool {
    let continues = |one: &char, next: &char| {
        one.is_alphabetic() && next.is_alphabetic() && !(one.is_lowercase() && next.is_uppercase())
    };
    let characters = Vec::from_iter(name.chars());
    characters.chunk_by(continues).any(|word| is_wanted(&String::from_iter(word).to_lowercase()))
}
