//! Converts between documents and the rows of a table, such as a CSV file.
//!
//! A [`TypeSurvey`] reads a sample of rows and decides one type per column. Its [`TableSchema`]
//! converts rows to documents, and refuses a cell that does not fit. A [`FieldSurvey`] does the
//! reverse. Nothing here reads or writes files.

mod fields;
mod number;
mod schema;
mod survey;
mod versions;

pub use fields::FieldSurvey;
pub use number::parse_number;
pub use schema::{ColumnType, TableSchema};
pub use survey::{TypeOptions, TypeSurvey, is_missing};

/// The maximum number of columns in a table, as in common spreadsheets.
pub const TABLE_COLUMNS_MAX: usize = 16_384;

/// A column whose type is ambiguous, or a cell that does not fit its column.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("column {column:?}: {cell:?} {problem}")]
#[non_exhaustive]
pub struct ColumnError {
    /// The column's name.
    pub column: String,
    /// The start of a cell that shows the problem.
    pub cell: String,
    /// The problem.
    pub problem: ColumnProblem,
}

/// The cause of a [`ColumnError`]. Setting the column's type to text avoids each of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ColumnProblem {
    /// Set [`TypeOptions::decimal_mark`].
    #[error("is ambiguous, because the decimal mark is unclear")]
    DecimalMark,
    /// Add the cell to [`TypeOptions::nulls`].
    #[error("is among numbers, and may stand for a missing value")]
    MissingValue,
    /// Save the column as dates, or set its type.
    #[error("seems to be a spreadsheet's day number; format the column as dates before saving")]
    DayNumber,
    /// Set the column's type.
    #[error("may be a version, and would lose its final zero as a number")]
    Version,
    /// The cell cannot be stored as this type without changing it.
    #[error("does not fit the type {0}")]
    Misfit(ColumnType),
}

impl ColumnProblem {
    fn at(self, column: &str, cell: &str) -> ColumnError {
        ColumnError { column: column.to_owned(), cell: excerpt(cell), problem: self }
    }
}

fn excerpt(cell: &str) -> String {
    cell.chars().take(60).collect()
}
