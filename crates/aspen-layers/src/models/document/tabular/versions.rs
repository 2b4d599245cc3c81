//! Tells versions such as `3.10` from decimal numbers, which would lose the final zero.

use super::excerpt;

/// In a column without a telling name, a higher part after the point is taken for cents.
const MINOR_VERSION_MAX: &str = "30";

/// A column whose name ends with one of these words holds versions or codes.
const VERSIONS: &str = "appversion code diagnosis icd release sku version versions";

/// These words say nothing about the word before them.
const FILLERS: &str = "id name no num number str string";

/// A column with such a name holds versions.
const PRODUCTS: &str =
    "api firmware go kernel kubernetes node os perl php py python ruby rust sdk tag ver";

/// A column whose name has one of these words holds quantities.
const QUANTITIES: &str = "amount area average avg balance cm cost depth discount distance dose \
    duration eur fee gb gpa height hours kg km kwh latency length load margin mass mb mean \
    minutes mm ms pct percent ph precio preis pressure price prix qty quantity rate rating ratio \
    reading revenue salary sales score seconds size speed tax temp temperature time total usd \
    value voltage volume weight width";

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
        // `price_per_sku` is a price.
        let subject = words(name).into_iter().take_while(|word| !is_listed(word, "by per"));
        let last_word = subject.filter(|word| !is_listed(word, FILLERS)).last();
        let is_named = last_word.is_some_and(|word| is_listed(&word, VERSIONS))
            || !self.has_decimal && is_listed(name.trim(), PRODUCTS);
        let has_pair = self.with_final_zero & self.with_one_digit != 0;
        (self.with_zero.is_some() && is_named) || (has_pair && self.unclear_cell(name).is_some())
    }

    /// Returns a cell like `3.10` that stands beside one like `2.7`. Programs print decimals either
    /// with a fixed number of digits or without final zeros, but people may type both.
    pub(super) fn unclear_cell(&self, name: &str) -> Option<&String> {
        self.with_zero.as_ref().filter(|_| {
            (self.with_final_zero != 0 && self.with_one_digit != 0)
                && !self.has_decimal
                && !words(name).iter().any(|word| is_listed(word, QUANTITIES))
        })
    }
}

fn is_listed(word: &str, list: &str) -> bool {
    list.split(' ').any(|listed| listed.eq_ignore_ascii_case(word))
}

/// Splits a name such as `unit_price`, `unitPrice` or `OSVersion`.
fn words(name: &str) -> Vec<String> {
    let characters = Vec::from_iter(name.chars());
    let mut spaced = String::new();
    for (at, character) in characters.iter().enumerate() {
        let is_lower = |at| characters.get(at).is_some_and(|it: &char| it.is_lowercase());
        // In `pH`, a single letter is no word.
        if character.is_uppercase() && (at > 1 && is_lower(at - 1) || is_lower(at + 1)) {
            spaced.push(' ');
        }
        spaced.push(if character.is_alphabetic() { *character } else { ' ' });
    }
    spaced.split_whitespace().map(str::to_owned).collect()
}
