//! Warnings about rows that do not become a record of their own.

use super::row::Row;

/// Reports the first empty row inside a table, and the first rows that quotes may have joined.
#[derive(Debug, Default)]
pub(super) struct RowLosses {
    /// The number of cells in the last row that was not empty.
    cells: usize,
    empty_line: Option<u64>,
    has_reported_empty: bool,
    has_reported_joined: bool,
    pub(super) warnings: Vec<String>,
}

impl RowLosses {
    /// Adds a row with its first and last line.
    pub(super) fn add(&mut self, row: &Row, (first, last): (u64, u64), separator: u8) {
        if row.is_blank() {
            // A blank line is a row only in a table of one column.
            self.empty_line = self.empty_line.or((row.len() == self.cells).then_some(first));
            return;
        }
        self.cells = row.len();
        if let Some(line) = self.empty_line.filter(|_| !self.has_reported_empty) {
            self.has_reported_empty = true;
            self.warnings.push(format!("line {line} is an empty row; such rows are skipped"));
        }
        if first < last && !self.has_reported_joined && row.holds_rows(separator) {
            self.has_reported_joined = true;
            self.warnings.push(format!(
                "quotes join lines {first} to {last} into one row; if each line is a row, here \
                 and below, pass --no-quotes"
            ));
        }
    }
}
