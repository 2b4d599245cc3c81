//! Decides the type of each column from a sample of rows.

use std::collections::{BTreeMap, BTreeSet};

use aspen_core::InvalidRequest;

use super::number::{finite, is_decorated, is_lossy, is_plain_integer};
use super::schema::{TypedColumn, boolean, is_null};
use super::versions::VersionEvidence;
use super::{ColumnError, ColumnProblem, ColumnType, TABLE_COLUMNS_MAX, TableSchema, excerpt};

/// Common spellings of a missing value.
const MISSING: [&str; 10] = ["NA", "N/A", "#N/A", "NULL", "NaN", "None", "\\N", "-", "?", "."];

/// The numbers by which spreadsheets store the days from 1927 to 2064.
const SERIAL_DATES: std::ops::Range<f64> = 10_000.0..60_000.0;

impl TableSchema {
    /// Returns whether a [note](Self::notes) explains why a column's numbers are stored as text.
    pub fn has_numbers_as_text(&self) -> bool {
        self.notes.iter().any(|note| note.contains(" is text, because "))
    }
}

/// Returns whether a cell is a common spelling of a missing value, such as `NA`.
pub fn is_missing(cell: &str) -> bool {
    MISSING.iter().any(|missing| missing.eq_ignore_ascii_case(cell))
}

/// Settings for what a sample leaves open.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct TypeOptions {
    /// Types by column index, which override detection.
    pub types: BTreeMap<usize, ColumnType>,
    /// Cells that are null, in addition to the empty one.
    pub nulls: Vec<String>,
    /// Further cells that are null, by column index.
    pub column_nulls: BTreeMap<usize, Vec<String>>,
    /// The decimal mark, `.` or `,`.
    pub decimal_mark: Option<char>,
    /// Whether the table shows signs of a locale with decimal commas, such as semicolons.
    pub is_localized: bool,
}

/// Collects evidence about the types of columns. Its size does not depend on the number of rows.
#[derive(Debug)]
pub struct TypeSurvey {
    columns: Vec<(String, Evidence)>,
    options: TypeOptions,
}

/// The kinds of cells in a column, most with their first example.
#[derive(Debug, Default)]
pub(super) struct Evidence {
    numbers: u64,
    /// Numbers within [`SERIAL_DATES`].
    serials: u64,
    serial: Option<String>,
    versions: VersionEvidence,
    /// Whether a cell is like `12E3`. Scientific notation has one digit before the exponent.
    has_code: bool,
    booleans: u64,
    words: u64,
    word: Option<String>,
    missing: Option<String>,
    /// `21.5`.
    point: Option<String>,
    /// `21,5`.
    comma: Option<String>,
    /// `1.250`.
    unclear_point: Option<String>,
    /// `1,250`.
    unclear_comma: Option<String>,
    /// `555 123 456` or `10.100.200`, which need not be numbers at all.
    grouped: Option<String>,
    pub(super) is_lossy: bool,
    /// An integer that a float may round.
    pub(super) has_long_integer: bool,
    has_point: bool,
    has_comma: bool,
    has_space: bool,
    has_exponent: bool,
}

impl TypeSurvey {
    /// Starts a survey of columns with these names.
    ///
    /// # Errors
    /// If a name is repeated, or there are more than [`TABLE_COLUMNS_MAX`].
    pub fn new(names: Vec<String>, options: TypeOptions) -> Result<Self, InvalidRequest> {
        InvalidRequest::check_limit("TABLE_COLUMNS_MAX", TABLE_COLUMNS_MAX, names.len())?;
        let mut seen = BTreeSet::new();
        if let Some(name) = names.iter().find(|name| !seen.insert(*name)) {
            return Err(InvalidRequest::new(format!("two columns are named {name:?}")));
        }
        Ok(Self {
            columns: names.into_iter().map(|name| (name, Evidence::default())).collect(),
            options,
        })
    }

    /// Adds a row to the sample.
    pub fn add<'a>(&mut self, cells: impl Iterator<Item = &'a str>) {
        for (index, ((_, evidence), cell)) in self.columns.iter_mut().zip(cells).enumerate() {
            let own = self.options.column_nulls.get(&index);
            if !is_null(cell, &self.options.nulls) && !own.is_some_and(|own| is_null(cell, own)) {
                evidence.add(cell);
            }
        }
    }

    /// Decides the types.
    ///
    /// # Errors
    /// If a column is ambiguous.
    pub fn finish(mut self) -> Result<TableSchema, ColumnError> {
        let mut notes = Vec::new();
        for (index, (name, evidence)) in self.columns.iter().enumerate() {
            if self.options.types.contains_key(&index) || !self.is_numeric(index) {
                continue;
            }
            if let Some(cell) = evidence.serial_date(name) {
                return Err(ColumnProblem::DayNumber.at(name, cell));
            }
            if evidence.versions.shows_versions(name) || evidence.has_code && !evidence.has_point {
                notes.push(format!("column {name:?} is text, because it has versions or codes"));
                self.options.types.insert(index, ColumnType::Text);
            } else if let Some(cell) = evidence.versions.unclear_cell(name) {
                return Err(ColumnProblem::Version.at(name, cell));
            }
        }
        let (usual, mut columns) = (self.usual_mark(), Vec::new());
        for (index, (name, evidence)) in self.columns.iter().enumerate() {
            let chosen = self.options.types.get(&index).copied();
            let (mut kind, mut mark) = (chosen.unwrap_or_else(|| evidence.kind('.')), '.');
            if self.is_numeric(index) {
                if let Some(cell) = &evidence.missing {
                    return Err(ColumnProblem::MissingValue.at(name, cell));
                }
                mark = self
                    .options
                    .decimal_mark
                    .map_or_else(|| evidence.mark(usual, self.options.is_localized), Ok)
                    .map_err(|cell| ColumnProblem::DecimalMark.at(name, cell))?;
                kind = chosen.unwrap_or_else(|| evidence.kind(mark));
                if self.options.decimal_mark.is_none()
                    && (evidence.has_comma || mark == ',' && evidence.has_point)
                {
                    notes.push(format!(
                        "column {name:?} has numbers with the decimal mark {mark:?}"
                    ));
                }
            } else if let Some(word) = &evidence.word
                && chosen.is_none()
                && (evidence.numbers > evidence.words || is_decorated(word))
            {
                notes.push(format!("column {name:?} is text, because {word:?} is not a number"));
            }
            if chosen.is_none()
                && let Some(doubt) = evidence.doubt(kind, self.options.decimal_mark.or(usual))
            {
                notes.push(format!("column {name:?} {doubt}"));
            }
            let is_mark_chosen = self.options.decimal_mark.is_some();
            columns.push(TypedColumn {
                name: name.clone(),
                kind,
                mark,
                nulls: self.options.column_nulls.get(&index).cloned().unwrap_or_default(),
                unknown_marks: if is_mark_chosen { Vec::new() } else { evidence.unseen_marks() },
                is_empty: evidence.is_empty(),
                is_chosen: chosen.is_some(),
            });
        }
        Ok(TableSchema { columns, nulls: self.options.nulls, notes })
    }

    /// Returns the indexes of the columns that hold numbers, apart from missing values.
    pub fn numeric_columns(&self) -> BTreeSet<usize> {
        (0..self.columns.len()).filter(|index| self.is_numeric(*index)).collect()
    }

    fn is_numeric(&self, index: usize) -> bool {
        let chosen = self.options.types.get(&index).copied();
        matches!(
            chosen.unwrap_or_else(|| self.columns[index].1.kind('.')),
            ColumnType::Integer | ColumnType::Float
        )
    }

    /// Returns the decimal mark of the numeric columns that show one, if they agree.
    fn usual_mark(&self) -> Option<char> {
        let any = |shows: fn(&Evidence) -> bool| {
            (0..self.columns.len())
                .any(|index| self.is_numeric(index) && shows(&self.columns[index].1))
        };
        match (any(|column| column.point.is_some()), any(|column| column.comma.is_some())) {
            (true, false) => Some('.'),
            (false, true) => Some(','),
            _ => None,
        }
    }
}

impl Evidence {
    pub(super) fn add(&mut self, cell: &str) {
        let cell = cell.trim();
        // A column with this many words is text, and needs no note.
        if cell.is_empty() || self.words > self.numbers + 1_000 || self.add_number(cell) {
            return;
        }
        if boolean(cell).is_some() {
            self.booleans += 1;
        } else if is_missing(cell) {
            self.missing.get_or_insert_with(|| excerpt(cell));
        } else {
            self.words += 1;
            self.word.get_or_insert_with(|| excerpt(cell));
        }
    }

    /// Adds a cell if it is a number.
    fn add_number(&mut self, cell: &str) -> bool {
        let point = finite(cell, '.');
        // Once a cell has needed a decimal point, it only matters whether the others fit.
        let comma = if self.point.is_some() && point.is_some() { point } else { finite(cell, ',') };
        let Some(number) = point.or(comma) else { return false };
        let has_comma = cell.contains(',');
        self.numbers += 1;
        if SERIAL_DATES.contains(&number) {
            self.serials += 1;
            self.serial.get_or_insert_with(|| excerpt(cell));
        }
        self.versions.add(cell);
        self.has_code |= cell.split_once(['e', 'E']).is_some_and(|(first, rest)| {
            first.len() > 1 && first.bytes().chain(rest.bytes()).all(|byte| byte.is_ascii_digit())
        });
        if is_lossy(cell, number) {
            let is_integer = is_plain_integer(cell);
            self.has_long_integer |= is_integer;
            self.is_lossy |= !is_integer;
        }
        self.has_point |= cell.contains('.');
        self.has_comma |= has_comma;
        self.has_space |= cell.contains(' ');
        self.has_exponent |= cell.contains(['e', 'E']);
        let example = match (point, comma) {
            (_, None) => &mut self.point,
            (None, _) if has_comma => &mut self.comma,
            _ if point.is_none() || cell.contains(' ') => &mut self.grouped,
            _ if point == comma => return true,
            _ if has_comma => &mut self.unclear_comma,
            _ => &mut self.unclear_point,
        };
        example.get_or_insert_with(|| excerpt(cell));
        true
    }

    fn is_empty(&self) -> bool {
        self.numbers + self.booleans + self.words == 0 && self.missing.is_none()
    }

    fn unseen_marks(&self) -> Vec<char> {
        let marks = [('.', self.has_point), (',', self.has_comma), (' ', self.has_space)];
        marks.into_iter().filter_map(|(mark, is_seen)| (!is_seen).then_some(mark)).collect()
    }

    /// Describes how a column of numbers may not be what it was meant to be.
    fn doubt(&self, kind: ColumnType, mark: Option<char>) -> Option<&'static str> {
        let has_fraction = self.has_point || self.has_comma;
        if self.numbers == 0 || self.words + self.booleans > 0 {
            None
        } else if kind == ColumnType::Text {
            (has_fraction || self.has_exponent)
                .then_some("is text, because floats would lose digits of its numbers")
        } else {
            (mark.is_none() && self.point.is_none() && self.unclear_point.is_some())
                .then_some("has cells like 1.250, which are read with a decimal point")
        }
    }

    pub(super) fn serial_date(&self, name: &str) -> Option<&String> {
        let name = name.to_lowercase();
        let mut words = name.split(|character: char| !character.is_alphabetic());
        let is_running_total = name.replace(['_', ' '], "").ends_with("todate");
        // `sales_per_day` is no date, and neither is `update`.
        let is_other = |word: &str| matches!(word, "update" | "candidate" | "mandate");
        let is_date = matches!(name.trim(), "day" | "month" | "year")
            || words.any(|word| word.ends_with("date") && !is_other(word));
        self.serial
            .as_ref()
            .filter(|_| is_date && !is_running_total && self.serials == self.numbers)
    }

    pub(super) fn kind(&self, mark: char) -> ColumnType {
        let has_fraction = if mark == ',' { self.has_comma } else { self.has_point };
        let is_float = has_fraction || self.has_exponent;
        match (self.numbers, self.booleans, self.words) {
            (0, 1.., 0) if self.missing.is_none() => ColumnType::Boolean,
            _ if self.is_lossy || (is_float && self.has_long_integer) => ColumnType::Text,
            (1.., 0, 0) if is_float => ColumnType::Float,
            (1.., 0, 0) => ColumnType::Integer,
            _ => ColumnType::Text,
        }
    }

    /// Returns the column's decimal mark, or a cell that is ambiguous.
    fn mark(&self, usual: Option<char>, is_localized: bool) -> Result<char, &String> {
        match (&self.point, &self.comma, &self.grouped) {
            (_, Some(cell), _) => usual.ok_or(cell),
            (Some(_), ..) => Ok('.'),
            (.., Some(cell)) => Err(cell),
            // Without semicolons, cells like `1,2` in another column may be lists.
            _ if usual == Some(',') && !is_localized => {
                self.unclear_point.as_ref().map_or(Ok(','), Err)
            }
            _ => {
                let unclear = self
                    .unclear_point
                    .as_ref()
                    .filter(|_| is_localized)
                    .or(self.unclear_comma.as_ref());
                unclear.map_or(Ok(usual.unwrap_or('.')), |cell| usual.ok_or(cell))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_cell_after_the_sample_needs_a_form_that_the_sample_settles() {
        for (sampled, cell, fits) in [
            ("5", "12E3", false),
            ("5", "9007199254740993", true),
            ("2.5", "9007199254740993", false),
            ("2.5", "1e-7", true),
            ("2.5", "1.250", true),
            ("2.5", "1,250", false),
            ("2.5", "555 123", false),
            ("2,5", "1.250", false),
            ("1,000.5", "1,250", true),
            ("1 000.5", "1 250", true),
        ] {
            let mut survey = TypeSurvey::new(vec!["v".to_owned()], TypeOptions::default()).unwrap();
            survey.add([sampled].into_iter());
            assert_eq!(
                survey.finish().unwrap().document(|_| cell).is_ok(),
                fits,
                "{sampled} {cell}"
            );
        }
    }

    #[test]
    fn a_cell_after_the_sample_is_not_read_with_an_assumed_mark() {
        for decimal_mark in [None, Some('.')] {
            let options = TypeOptions { decimal_mark, ..TypeOptions::default() };
            let mut survey = TypeSurvey::new(vec!["v".to_owned()], options).unwrap();
            survey.add(["5"].into_iter());
            let schema = survey.finish().unwrap();
            for cell in ["1,250", "1.000", "555 123"] {
                assert_eq!(schema.document(|_| cell).is_ok(), decimal_mark.is_some(), "{cell}");
            }
        }
    }
}
