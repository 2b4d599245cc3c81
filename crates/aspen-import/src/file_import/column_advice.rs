//! Advice about null markers, and about numbers that are stored as text.

use std::collections::BTreeSet;

use aspen_layers::document::tabular::{
    ColumnError, ColumnProblem, ColumnType, TableSchema, is_missing,
};

use crate::ImportSettings;
use crate::import::{ID_COLUMN, explain_column, find_column, type_flag};
use crate::nulls::NullMarkers;
use crate::reader::Row;
use crate::text::{excerpt, shell_word};

/// Collects the cells that the advice depends on.
pub(super) struct ColumnAdvice<'a> {
    names: &'a [&'a str],
    nulls: &'a NullMarkers,
    columns: Vec<SeenCells>,
}

#[derive(Clone, Default)]
struct SeenCells {
    /// Cells like `NA` that no marker covers.
    missing: BTreeSet<String>,
    /// A cell that a marker for all columns covers.
    erased: Option<String>,
    has_digits: bool,
    has_others: bool,
    /// Digits that an integer would not keep as they are written.
    code: Option<String>,
    has_huge_number: bool,
}

impl<'a> ColumnAdvice<'a> {
    pub(super) fn new(names: &'a [&'a str], nulls: &'a NullMarkers) -> Self {
        Self { names, nulls, columns: vec![SeenCells::default(); names.len()] }
    }

    pub(super) fn add(&mut self, row: &Row) {
        for (column, (seen, cell)) in self.columns.iter_mut().zip(row.cells()).enumerate() {
            let cell = cell.trim();
            if cell.is_empty() || self.nulls.is_own(column, cell) {
                continue;
            }
            if self.nulls.is_shared(cell) {
                seen.erased.get_or_insert_with(|| cell.to_owned());
            } else if is_missing(cell) {
                seen.missing.insert(cell.to_owned());
            } else if !seen.has_others {
                seen.add_value(cell);
            }
        }
    }

    /// Adds the flags that settle an error. A marker is advised for all columns only if that erases
    /// nothing outside the `numeric` ones.
    pub(super) fn explain(
        &self,
        error: ColumnError,
        numeric: &BTreeSet<usize>,
        is_whole: bool,
    ) -> String {
        if error.problem != ColumnProblem::MissingValue {
            return explain_column(error);
        }
        let holders =
            (0..self.columns.len()).filter(|at| self.columns[*at].missing.contains(&error.cell));
        let (numbers, others): (Vec<_>, Vec<_>) = holders.partition(|at| numeric.contains(at));
        if is_whole && others.is_empty() {
            return explain_column(error);
        }
        let markers = numbers.iter().map(|at| format!("{}={}", self.names[*at], error.cell));
        let flags: Vec<_> =
            markers.map(|marker| format!("--null {}", shell_word(&marker))).collect();
        format!("{error}; pass {} or {}", flags.join(" "), type_flag(&error.column, "text"))
    }

    /// Returns the schema's notes, and warnings about the columns of text.
    pub(super) fn warnings(&self, schema: &TableSchema, settings: &ImportSettings) -> Vec<String> {
        let typed =
            settings.types.iter().flat_map(|(column, _)| find_column(self.names, "", column));
        let typed: BTreeSet<usize> = typed.collect();
        let mut warnings = schema.notes().to_vec();
        if schema.has_numbers_as_text() {
            let advice = "to store numbers instead of text, pass --type COLUMN=float, and \
                          --null COLUMN=TEXT for cells that are not numbers";
            warnings.push(advice.to_owned());
        }
        for (column, ((name, kind), seen)) in schema.columns().zip(&self.columns).enumerate() {
            if kind != ColumnType::Text {
                continue;
            }
            if let Some(marker) = seen.erased.as_ref().filter(|_| seen.has_others) {
                warnings.push(format!(
                    "{marker:?} also becomes null in the text column {name:?}; to keep it, name \
                     the other columns with --null COLUMN={marker}"
                ));
            }
            if seen.has_digits && !seen.has_others && name != ID_COLUMN && !typed.contains(&column)
            {
                warnings.push(seen.digits_warning(name));
            }
        }
        warnings
    }
}

impl SeenCells {
    fn add_value(&mut self, cell: &str) {
        let digits = cell.strip_prefix(['-', '+']).unwrap_or(cell);
        if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
            self.has_others = true;
            return;
        }
        self.has_digits = true;
        let is_long = cell.parse::<i64>().is_err();
        self.has_huge_number |= is_long && cell.parse::<u64>().is_err();
        if is_long || cell.starts_with('+') || (digits.len() > 1 && digits.starts_with('0')) {
            self.code.get_or_insert_with(|| excerpt(cell.as_bytes(), 40));
        }
    }

    fn digits_warning(&self, name: &str) -> String {
        let reason = match &self.code {
            Some(code) => format!("to keep {code:?} as it is written"),
            None => "as it already is in the collection".to_owned(),
        };
        let flag = type_flag(name, if self.has_huge_number { "float" } else { "integer" });
        format!("column {name:?} is text, {reason}; to compare it as numbers, pass {flag}")
    }
}
