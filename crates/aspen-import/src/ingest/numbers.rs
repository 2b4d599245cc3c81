//! Numbers with a decimal point or a decimal comma, decided once for a whole column.

use aspen_layers::document::tabular::{is_missing, parse_number as parse};

use crate::text::shell_word;

/// How a column writes its numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NumberFormat {
    /// `1250.5`. The sample does not show what a comma would mean.
    Plain,
    /// The same, but the table may come from a locale in which `1.250` is 1250.
    Undecided,
    /// `1,250.5`.
    Point,
    /// `1.250,5`.
    Comma,
    /// `1250,5` as requested, although the sample also has numbers like `21.5`.
    CommaAndPoint,
}

impl NumberFormat {
    /// Decides the format from sampled cells. `mark` is the decimal mark that the user named, and
    /// `is_localized` says that the table has other signs of a locale with decimal commas.
    pub(super) fn detect(cells: &[String], mark: Option<char>, is_localized: bool) -> Self {
        let only = |mark, other| {
            cells.iter().any(|cell| parse(cell, mark).is_some() && parse(cell, other).is_none())
        };
        match (mark, only('.', ','), only(',', '.')) {
            (Some(','), true, _) => Self::CommaAndPoint,
            (Some(','), ..) | (None, false, true) => Self::Comma,
            (Some(_), ..) | (None, true, false) => Self::Point,
            (None, false, false) if is_localized => Self::Undecided,
            (None, ..) => Self::Plain,
        }
    }

    /// Returns whether a comma marks the fraction.
    pub(super) fn has_decimal_comma(self) -> bool {
        matches!(self, Self::Comma | Self::CommaAndPoint)
    }

    /// Parses a cell of the column.
    pub(super) fn parse(self, cell: &str) -> Result<f64, String> {
        let plain = cell.parse::<f64>().ok();
        if let Some(number) = plain.filter(|_| matches!(self, Self::Plain | Self::Point)) {
            return Ok(number);
        }
        let (point, comma) = (parse(cell, '.'), parse(cell, ','));
        let number = match self {
            _ if plain.is_some_and(|number| !number.is_finite()) => plain,
            _ if point == comma => point,
            Self::Point => point,
            Self::Comma => comma,
            Self::CommaAndPoint if plain.is_none() => comma,
            Self::Plain | Self::Undecided | Self::CommaAndPoint => {
                plain.filter(|_| comma.is_none())
            }
        };
        number.ok_or_else(|| self.problem(cell, point, comma))
    }

    fn problem(self, cell: &str, point: Option<f64>, comma: Option<f64>) -> String {
        let problem = match (self, point, comma) {
            _ if cell.is_empty() => {
                return "the value is missing; --null '' skips such values".to_owned();
            }
            _ if is_missing(cell) => {
                format!("is not a number; --null {} skips such values", shell_word(cell))
            }
            (_, None, None) => "is not a number".to_owned(),
            (Self::CommaAndPoint, Some(point), Some(comma)) => format!(
                "is {comma} with --decimal-comma, but other values have a decimal point; for \
                 {point}, pass --decimal-point"
            ),
            (_, Some(point), Some(comma)) => {
                format!("is ambiguous: {point} with --decimal-point, {comma} with --decimal-comma")
            }
            (_, Some(_), None) => {
                "needs --decimal-point, which applies to the whole column".to_owned()
            }
            (_, None, Some(_)) => {
                "needs --decimal-comma, which applies to the whole column".to_owned()
            }
        };
        format!("value {cell:?} {problem}")
    }
}

/// Returns whether a cell's number is so large that `value` differs from it in its whole part.
pub(super) fn is_rounded_integer(cell: &str, value: f64) -> bool {
    const EXACT_MAX: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;
    if value.abs() < EXACT_MAX {
        return false;
    }
    let mantissa = cell.chars().take_while(|it| !matches!(it, 'e' | 'E'));
    let digits: String = mantissa.filter(char::is_ascii_digit).collect();
    let digits = digits.trim_matches('0');
    digits.len() > f64::DIGITS as usize && !format!("{:.0}", value.abs()).starts_with(digits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rounded_integer_is_noticed_in_any_spelling() {
        let is_rounded = |cell| parse(cell, '.').map(|value| is_rounded_integer(cell, value));
        for cell in ["9007199254740993", "-9,007,199,254,740,993.0", "9.007199254740993e15"] {
            assert_eq!(is_rounded(cell), Some(true), "{cell}");
        }
        for cell in ["9007199254740992", "9007199254740994.0", "1e300", "0.12345678901234567891"] {
            assert_eq!(is_rounded(cell), Some(false), "{cell}");
        }
    }

    fn column(cells: &str, mark: Option<char>, separator: u8) -> Result<Vec<f64>, String> {
        let cells: Vec<String> = cells.split('|').map(str::to_owned).collect();
        let format = NumberFormat::detect(&cells, mark, separator == b';');
        cells.iter().map(|cell| format.parse(cell)).collect()
    }

    #[test]
    fn the_whole_column_decides_the_format() {
        for (cells, mark, separator, expected) in [
            ("1.250|21,5", None, b';', [1250.0, 21.5]),
            ("1.250|21,5", Some(','), b';', [1250.0, 21.5]),
            ("1.250|2.500", Some(','), b';', [1250.0, 2500.0]),
            ("1.250|2.500", Some('.'), b';', [1.25, 2.5]),
            ("1.250|2.500", None, b',', [1.25, 2.5]),
            ("1.250|0.500", None, b';', [1.25, 0.5]),
            ("1,250|21.5", None, b',', [1250.0, 21.5]),
            ("1,250|-1,000,000", None, b',', [1250.0, -1e6]),
            ("1,250|21.5", Some(','), b';', [1.25, 21.5]),
            ("1\u{a0}250,5|2,5E3", None, b';', [1250.5, 2500.0]),
            ("1.250E+03|2,5", Some(','), b';', [1250.0, 2.5]),
            ("1'250|1e3", None, b';', [1250.0, 1000.0]),
        ] {
            assert_eq!(column(cells, mark, separator), Ok(expected.into()), "{cells}");
        }
    }

    proptest::proptest! {
        /// A column is either read as it was written or refused, and its flag always settles it.
        #[test]
        fn written_numbers_are_read_back(
            numbers in proptest::collection::vec((0..3_000_000_u32, "[0-9]{0,4}"), 1..4),
            is_comma in proptest::bool::ANY,
            is_grouped in proptest::bool::ANY,
        ) {
            let (mark, group) = if is_comma { (',', ".") } else { ('.', ",") };
            let written = |(whole, fraction): &(u32, String)| {
                let digits = whole.to_string();
                let groups = digits.as_bytes().rchunks(3).rev().map(String::from_utf8_lossy);
                let whole = groups.collect::<Vec<_>>().join(if is_grouped { group } else { "" });
                format!("{whole}{mark}{fraction}").trim_end_matches(mark).to_owned()
            };
            let cells = numbers.iter().map(written).collect::<Vec<_>>().join("|");
            let exact = |(whole, fraction): &(u32, String)| format!("{whole}.{fraction}").parse();
            let expected: Vec<f64> = numbers.iter().flat_map(exact).collect();
            assert_eq!(column(&cells, Some(mark), b';'), Ok(expected.clone()), "{cells}");
            assert!(column(&cells, None, b';').map_or(true, |read| read == expected), "{cells}");
        }
    }

    #[test]
    fn an_ambiguous_number_is_refused_with_the_flags() {
        for (cells, mark, separator, expected) in [
            ("1,250", None, b',', "1250 with --decimal-point, 1.25 with --decimal-comma"),
            ("1.250|7", None, b';', "1.25 with --decimal-point, 1250 with --decimal-comma"),
            ("1.250|21.5", Some(','), b';', "other values have a decimal point"),
            ("21.5|21,5", None, b';', "needs --decimal-comma"),
            ("21,5", Some('.'), b';', "needs --decimal-comma"),
            ("1,25,0", None, b';', "is not a number"),
            ("12 kg", None, b',', "is not a number"),
        ] {
            let error = column(cells, mark, separator).err().unwrap_or_default();
            assert!(error.contains(expected), "{cells}: {error}");
        }
    }
}
