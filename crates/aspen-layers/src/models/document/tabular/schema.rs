//! Column types, and the conversion of rows to documents.

use std::fmt;
use std::str::FromStr;

use aspen_core::InvalidRequest;
use serde_json::{Map, Value as Json};

use super::number::{EXACT_FLOATS_END, finite, is_ambiguous, is_lossy, is_plain_integer};
use super::{ColumnError, ColumnProblem};

/// The type of a column. An empty cell is null in each of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ColumnType {
    /// A string, exactly as written.
    Text,
    /// A 64-bit integer.
    Integer,
    /// A 64-bit float.
    Float,
    /// `true` or `false`, in any case.
    Boolean,
    /// Any JSON value. This type is never detected.
    Json,
}

impl fmt::Display for ColumnType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Text => "text",
            Self::Integer => "integer",
            Self::Float => "float",
            Self::Boolean => "boolean",
            Self::Json => "json",
        })
    }
}

impl FromStr for ColumnType {
    type Err = InvalidRequest;

    fn from_str(name: &str) -> Result<Self, InvalidRequest> {
        let all = [Self::Text, Self::Integer, Self::Float, Self::Boolean, Self::Json];
        all.into_iter()
            .find(|known| known.to_string() == name)
            .ok_or_else(|| InvalidRequest::new("expected text, integer, float, boolean or json"))
    }
}

/// The names and types of a table's columns.
#[derive(Clone, Debug)]
pub struct TableSchema {
    pub(super) columns: Vec<TypedColumn>,
    pub(super) nulls: Vec<String>,
    pub(super) notes: Vec<String>,
}

#[derive(Clone, Debug)]
pub(super) struct TypedColumn {
    pub(super) name: String,
    pub(super) kind: ColumnType,
    pub(super) mark: char,
    pub(super) nulls: Vec<String>,
    /// The marks whose meaning neither the caller nor a sampled cell has settled.
    pub(super) unknown_marks: Vec<char>,
    pub(super) is_empty: bool,
    /// Whether the caller chose the type, and so accepts that `007` becomes 7.
    pub(super) is_chosen: bool,
}

impl TableSchema {
    /// Returns the columns in order.
    pub fn columns(&self) -> impl ExactSizeIterator<Item = (&str, ColumnType)> {
        self.columns.iter().map(|column| (column.name.as_str(), column.kind))
    }

    /// Returns the columns that have a value in the sample.
    pub fn filled_columns(&self) -> impl Iterator<Item = (&str, ColumnType)> {
        let filled = self.columns.iter().filter(|column| !column.is_empty);
        filled.map(|column| (column.name.as_str(), column.kind))
    }

    /// Returns decisions that may surprise the user.
    pub fn notes(&self) -> &[String] {
        &self.notes
    }

    /// Converts a row, given a function that returns the cell of each column.
    ///
    /// # Errors
    /// If a cell does not fit its column.
    pub fn document<'a>(
        &self,
        cell: impl Fn(usize) -> &'a str,
    ) -> Result<Map<String, Json>, ColumnError> {
        let mut document = Map::with_capacity(self.columns.len());
        for (index, column) in self.columns.iter().enumerate() {
            let cell = cell(index);
            let value = if is_null(cell, &self.nulls) || is_null(cell, &column.nulls) {
                Some(Json::Null)
            } else {
                column.value(cell)
            };
            let misfit = || ColumnProblem::Misfit(column.kind).at(&column.name, cell);
            document.insert(column.name.clone(), value.ok_or_else(misfit)?);
        }
        Ok(document)
    }
}

impl TypedColumn {
    fn value(&self, cell: &str) -> Option<Json> {
        let trimmed = cell.trim();
        let is_exact = || self.kind == ColumnType::Integer && is_plain_integer(trimmed);
        let number = || {
            finite(trimmed, self.mark)
                .filter(|number| self.is_chosen || !is_lossy(trimmed, *number) || is_exact())
                .filter(|_| !(trimmed.contains(&self.unknown_marks[..]) && is_ambiguous(trimmed)))
        };
        match self.kind {
            ColumnType::Text => Some(cell.into()),
            _ if trimmed.is_empty() => Some(Json::Null),
            ColumnType::Boolean => boolean(trimmed).map(Json::from),
            ColumnType::Json => crate::document::parse(cell.as_bytes()).ok(),
            ColumnType::Float => number().map(Json::from),
            // Among integers, `12E3` is more likely a code.
            ColumnType::Integer if !self.is_chosen && trimmed.contains(['e', 'E']) => None,
            ColumnType::Integer => {
                let number = number()?;
                let exact = trimmed
                    .parse::<i64>()
                    .map(Json::from)
                    .or_else(|_| trimmed.parse::<u64>().map(Json::from));
                // A large float may have lost the cell's fraction.
                let end = if trimmed.contains(self.mark) { 1e15 } else { EXACT_FLOATS_END };
                let is_whole = number.fract() == 0.0 && number.abs() < end;
                exact.ok().or_else(|| is_whole.then(|| (number as i64).into()))
            }
        }
    }
}

pub(super) fn is_null(cell: &str, nulls: &[String]) -> bool {
    cell.is_empty() || nulls.iter().any(|null| null == cell.trim())
}

pub(super) fn boolean(cell: &str) -> Option<bool> {
    let is_true = cell.eq_ignore_ascii_case("true");
    (is_true || cell.eq_ignore_ascii_case("false")).then_some(is_true)
}
